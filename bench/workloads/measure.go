// Runs an operation from concurrent clients in a closed loop, and measures it.

package main

import (
	"log"
	"sort"
	"sync"
	"sync/atomic"
	"time"
)

const (
	loggedErrorsMax  = 5
	backoffStep      = 10 * time.Millisecond
	progressInterval = 15 * time.Second
)

// A result is what the program prints. The latency of an operation includes its retries.
type result struct {
	Work    int64   `json:"work"`
	Seconds float64 `json:"seconds"`
	P99Ms   float64 `json:"p99_ms"`
	MaxMs   float64 `json:"max_ms"`
	Errors  int64   `json:"errors"`
}

// An operation is the nth of all clients together. It returns its work: 1, or the number of
// objects or events that it received.
type operation func(client, n int) (work int, err error)

// repeat runs the operation until the duration has passed, and at least once.
func repeat(clients int, op operation) result {
	start := time.Now()
	return measure(clients, func(n int) bool { return n == 0 || time.Since(start) <= *duration }, op)
}

// times runs the operation a fixed number of times.
func times(clients, count int, op operation) result {
	return measure(clients, func(n int) bool { return n < count }, op)
}

// measure runs operations for as long as proceed allows. Time in proceed is not latency.
func measure(clients int, proceed func(n int) bool, op operation) result {
	var started, work, failures atomic.Int64
	var running sync.WaitGroup
	next := func() int { return int(started.Add(1) - 1) }
	latencies := make([][]float64, clients)
	start := time.Now()
	for client := 0; client < clients; client++ {
		running.Add(1)
		go func(client int) {
			defer running.Done()
			for n := next(); proceed(n); n = next() {
				began := time.Now()
				work.Add(int64(retry(op, client, n, &failures)))
				latencies[client] = append(latencies[client], time.Since(began).Seconds()*1000)
			}
		}(client)
	}
	running.Wait()
	elapsed := time.Since(start)

	var all []float64
	for _, ofClient := range latencies {
		all = append(all, ofClient...)
	}
	sort.Float64s(all)
	return result{
		Work:    work.Load(),
		Seconds: elapsed.Seconds(),
		P99Ms:   all[len(all)*99/100],
		MaxMs:   all[len(all)-1],
		Errors:  failures.Load(),
	}
}

// retry runs an operation until it succeeds, and ends the program if it fails too often.
func retry(op operation, client, n int, failures *atomic.Int64) int {
	for attempt := 1; ; attempt++ {
		work, err := op(client, n)
		if err == nil {
			return work
		}
		if attempt >= *attempts {
			log.Fatalf("giving up after %d attempts: %v", attempt, err)
		}
		if failures.Add(1) <= loggedErrorsMax {
			log.Printf("retrying: %v", err)
		}
		time.Sleep(time.Duration(attempt-1) * backoffStep)
	}
}

var progressTicker = time.NewTicker(progressInterval)

// logProgress prints how many objects are done, at most once in each interval.
func logProgress(done int) {
	select {
	case <-progressTicker.C:
		log.Printf("%d of %d objects", done, *objects)
	default:
	}
}
