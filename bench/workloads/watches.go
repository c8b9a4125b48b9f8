// The workloads that watch. Their work is the number of events.

package main

import (
	"context"
	"fmt"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	replayedEventsMax = 10_000
	fanoutWatches     = 500
)

// watchReplay reads the latest events with their previous values, as a watch does that resumes.
func (s *store) watchReplay() result {
	wanted := replayedEventsMax
	if *objects < wanted {
		wanted = *objects
	}
	from := clientv3.WithRev(s.revision - int64(wanted) + 1)
	return repeat(1, func(_, _ int) (int, error) {
		ctx, cancel := context.WithCancel(s.ctx)
		defer cancel()
		events := 0
		for response := range s.Watch(ctx, "/", clientv3.WithPrefix(), clientv3.WithPrevKV(), from) {
			events += len(response.Events)
			if events >= wanted {
				return events, nil
			}
		}
		return 0, fmt.Errorf("the watch ended after %d events", events)
	})
}

// watchFanout writes one key, and waits until each of its watches has the event.
func (s *store) watchFanout() result {
	watches := make([]clientv3.WatchChan, fanoutWatches)
	for i := range watches {
		watches[i] = s.Watch(s.ctx, "/fan", clientv3.WithRev(s.revision+1))
	}
	return repeat(1, func(_, _ int) (int, error) {
		// A failed put may still cause an event, so it cannot be retried.
		put := must(s.Put(s.ctx, "/fan", "v"))
		for _, watch := range watches {
			events := (<-watch).Events
			expect("the number of events", len(events), 1)
			expect("the revision of an event", events[0].Kv.ModRevision, put.Header.Revision)
		}
		return len(watches), nil
	})
}
