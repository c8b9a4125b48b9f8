// The workloads that write.

package main

import (
	"fmt"
	"io"
	"os"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	smallKeys       = 5000
	smallValueBytes = 200
)

// swap is Kubernetes' write: a put if the key has this revision, and otherwise a get.
func (s *store) swap(key string, revision int64) error {
	_, err := s.Txn(s.ctx).
		If(clientv3.Compare(clientv3.ModRevision(key), "=", revision)).
		Then(clientv3.OpPut(key, s.values.random())).
		Else(clientv3.OpGet(key)).
		Commit()
	return err
}

// overwrite puts a new value into a random object.
func (s *store) overwrite() error {
	_, err := s.Put(s.ctx, randomKey(), s.values.random())
	return err
}

// create writes this turn's share of the objects once.
func (s *store) create(clients int) result {
	first := *objects * *turn / *turns
	end := *objects * (*turn + 1) / *turns
	return times(clients, end-first, func(_, n int) (int, error) {
		logProgress(first + n)
		return 1, s.swap(key(first+n), 0)
	})
}

// update reads and swaps random objects, under a watch like that of kube-apiserver's cache.
func (s *store) update(clients int) result {
	go func() {
		for range s.Watch(s.ctx, prefix, clientv3.WithPrefix(), clientv3.WithPrevKV()) {
		}
	}()
	return repeat(clients, func(_, _ int) (int, error) {
		key := randomKey()
		response, err := s.Get(s.ctx, key)
		if err != nil {
			return 0, err
		}
		expect("the number of keys", len(response.Kvs), 1)
		return 1, s.swap(key, response.Kvs[0].ModRevision)
	})
}

// smallPut overwrites small values beside the objects.
func (s *store) smallPut(clients int) result {
	return repeat(clients, func(_, n int) (int, error) {
		key := fmt.Sprint("/small/", n%smallKeys)
		_, err := s.Put(s.ctx, key, s.values.random()[:smallValueBytes])
		return 1, err
	})
}

// backgroundWrites overwrites objects at a fixed rate until stdin is closed. It skips the writes
// that fall due while all clients wait.
func (s *store) backgroundWrites(clients int) result {
	closed := make(chan struct{})
	go func() {
		must(io.Copy(io.Discard, os.Stdin))
		close(closed)
	}()
	ticker := time.NewTicker(time.Second / time.Duration(*writeRate))
	defer ticker.Stop()
	proceed := func(n int) bool {
		select {
		case <-ticker.C:
			return true
		case <-closed:
			return n == 0 // A result needs at least one latency.
		}
	}
	return measure(clients, proceed, func(_, _ int) (int, error) { return 1, s.overwrite() })
}
