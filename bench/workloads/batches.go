// The workloads that change many keys in one transaction. Their work is the number of keys.

package main

import (
	"fmt"
	"math/rand"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	batchKeys       = 100
	batchValueBytes = 100
	updatedKeys     = 10_000
)

// batch commits one operation for each of the numbers from `first` on.
func (s *store) batch(first int, op func(n int) clientv3.Op) (*clientv3.TxnResponse, error) {
	ops := make([]clientv3.Op, batchKeys)
	for i := range ops {
		ops[i] = op(first + i)
	}
	return s.Txn(s.ctx).Then(ops...).Commit()
}

func (s *store) batchPut(key string) clientv3.Op {
	return clientv3.OpPut(key, s.values.random()[:batchValueBytes])
}

// batchUpdate overwrites scattered keys. Their first puts create them.
func (s *store) batchUpdate(clients int) result {
	put := func(n int) clientv3.Op {
		return s.batchPut(fmt.Sprintf("/updated/%08x", scatter(n%updatedKeys)))
	}
	return repeat(clients, func(_, _ int) (int, error) {
		_, err := s.batch(rand.Intn(updatedKeys), put)
		return batchKeys, err
	})
}

// createdKey names the nth key of this turn's batchCreate.
func createdKey(n int) string {
	return fmt.Sprintf("/created/%08x", scatter(*turn**objects+n))
}

// batchCreate creates as many scattered keys as there are objects.
func (s *store) batchCreate(clients int) result {
	put := func(n int) clientv3.Op { return s.batchPut(createdKey(n)) }
	return times(clients, *objects/batchKeys, func(_, n int) (int, error) {
		_, err := s.batch(n*batchKeys, put)
		return batchKeys, err
	})
}

// batchDelete deletes the keys that batchCreate has created in the same turn.
func (s *store) batchDelete(clients int) result {
	remove := func(n int) clientv3.Op { return clientv3.OpDelete(createdKey(n)) }
	return times(clients, *objects/batchKeys, func(_, n int) (int, error) {
		// A failed transaction may still delete its keys, so it cannot be retried.
		for _, response := range must(s.batch(n*batchKeys, remove)).Responses {
			expect("the number of deleted keys", response.GetResponseDeleteRange().Deleted, 1)
		}
		return batchKeys, nil
	})
}
