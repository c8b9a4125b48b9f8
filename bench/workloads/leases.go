// The workloads that use leases and locks.

package main

import (
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

const leaseSeconds = 30

// keepAlive lets each client renew a lease of its own.
func (s *store) keepAlive(clients int) result {
	leases := make([]clientv3.LeaseID, clients)
	for i := range leases {
		leases[i] = must(s.Grant(s.ctx, leaseSeconds)).ID
	}
	return repeat(clients, func(client, _ int) (int, error) {
		_, err := s.KeepAliveOnce(s.ctx, leases[client])
		return 1, err
	})
}

// lock lets all clients take and release the same lock, which measures its handover.
func (s *store) lock(clients int) result {
	mutexes := make([]*concurrency.Mutex, clients)
	for i := range mutexes {
		mutexes[i] = concurrency.NewMutex(must(concurrency.NewSession(s.Client)), "/lock")
	}
	return repeat(clients, func(client, _ int) (int, error) {
		if err := mutexes[client].Lock(s.ctx); err != nil {
			return 0, err
		}
		return 1, mutexes[client].Unlock(s.ctx)
	})
}
