// The workloads that use leases and locks.

package main

import (
	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

const (
	leaseSeconds    = 30
	leasesPerStream = 50
)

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

// keepAliveStream lets each client renew many leases on a stream that stays open, as etcd's clients
// do. Its work is the number of renewals.
func (s *store) keepAliveStream(clients int) result {
	streams := make([]etcdserverpb.Lease_LeaseKeepAliveClient, clients)
	leases := make([][leasesPerStream]int64, clients)
	for client := range streams {
		streams[client] = must(etcdserverpb.NewLeaseClient(s.ActiveConnection()).LeaseKeepAlive(s.ctx))
		for i := range leases[client] {
			leases[client][i] = int64(must(s.Grant(s.ctx, leaseSeconds)).ID)
		}
	}
	return repeat(clients, func(client, _ int) (int, error) {
		for _, id := range leases[client] {
			must(0, streams[client].Send(&etcdserverpb.LeaseKeepAliveRequest{ID: id}))
		}
		for range leases[client] {
			expect("the TTL of a renewed lease", must(streams[client].Recv()).TTL, leaseSeconds)
		}
		return leasesPerStream, nil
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
