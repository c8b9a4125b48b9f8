// The workloads that get, count and list objects.

package main

import (
	"math/rand"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const pageObjects = 10_000

// read makes one Range call, and checks its count.
func (s *store) read(key string, count int, options ...clientv3.OpOption) error {
	response, err := s.Get(s.ctx, key, options...)
	if err == nil {
		expect("the count", int(response.Count), count)
	}
	return err
}

// get reads random objects.
func (s *store) get(clients int, options ...clientv3.OpOption) result {
	return repeat(clients, func(_, _ int) (int, error) {
		return 1, s.read(randomKey(), 1, options...)
	})
}

// rangeAll reads the range of all objects with this option. Each operation includes a put,
// because a real store changes between two lists.
func (s *store) rangeAll(option clientv3.OpOption) result {
	return repeat(1, func(_, _ int) (int, error) {
		if err := s.overwrite(); err != nil {
			return 0, err
		}
		return 1, s.read(prefix, *objects, clientv3.WithPrefix(), option)
	})
}

// listNamespace reads all objects of a random namespace in one call.
func (s *store) listNamespace(clients int) result {
	return repeat(clients, func(_, _ int) (int, error) {
		return 1, s.read(namespace(rand.Intn(namespaces)), *objects/namespaces, clientv3.WithPrefix())
	})
}

// listAll reads all objects in pages, at one revision. Its work is the number of objects.
func (s *store) listAll() result {
	options := []clientv3.OpOption{
		clientv3.WithRange(clientv3.GetPrefixRangeEnd(prefix)),
		clientv3.WithLimit(pageObjects),
		clientv3.WithRev(s.revision),
	}
	return repeat(1, func(_, _ int) (int, error) {
		from := prefix
		listed := 0
		for {
			page, err := s.Get(s.ctx, from, options...)
			if err != nil {
				return 0, err
			}
			listed += len(page.Kvs)
			if !page.More {
				expect("the number of listed objects", listed, *objects)
				return listed, nil
			}
			logProgress(listed)
			from = string(page.Kvs[len(page.Kvs)-1].Key) + "\x00"
		}
	})
}
