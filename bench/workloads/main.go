// Workloads runs one workload of `bench etcd` with etcd's Go client, and checks its responses.
// It prints the result as JSON on stdout, and progress and errors on stderr.
//
// The workloads that read or update objects need an earlier `create` with the same flags.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"log"
	"math/rand"
	"os"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

var (
	endpoints      = flag.String("endpoints", "", "URLs of the members, separated by commas")
	objects        = flag.Int("objects", 100_000, "objects in the store, a multiple of 200")
	valueBytes     = flag.Int("value-bytes", 3000, "mean size of an object, at least 400")
	incompressible = flag.Bool("incompressible", false, "use random bytes as values")
	duration       = flag.Duration("duration", 0, "time for which an operation is repeated")
	turns          = flag.Int("turns", 1, "runs that share the objects of create")
	turn           = flag.Int("turn", 0, "the number of this run, from 0")
	attempts       = flag.Int("attempts", 6, "failures of one operation that end the workload")
	timeout        = flag.Duration("timeout", 30*time.Minute, "time limit of the workload")
	writeRate      = flag.Int("write-rate", 200, "puts per second of background-writes")
)

// The numbers are those of concurrent clients.
var workloads = map[string]func(*store) result{
	"create":            func(s *store) result { return s.create(128) },
	"update":            func(s *store) result { return s.update(64) },
	"update-1":          func(s *store) result { return s.update(1) },
	"watch-replay":      (*store).watchReplay,
	"get":               func(s *store) result { return s.get(64) },
	"get-1":             func(s *store) result { return s.get(1) },
	"get-serializable":  func(s *store) result { return s.get(8, clientv3.WithSerializable()) },
	"count":             func(s *store) result { return s.rangeAll(clientv3.WithCountOnly()) },
	"first-page":        func(s *store) result { return s.rangeAll(clientv3.WithLimit(500)) },
	"keys-only":         func(s *store) result { return s.rangeAll(clientv3.WithKeysOnly()) },
	"list-namespace":    func(s *store) result { return s.listNamespace(4) },
	"list-all":          (*store).listAll,
	"small-put":         func(s *store) result { return s.smallPut(256) },
	"batch-update":      func(s *store) result { return s.batchUpdate(16) },
	"batch-create":      func(s *store) result { return s.batchCreate(16) },
	"batch-delete":      func(s *store) result { return s.batchDelete(16) },
	"watch-fanout":      (*store).watchFanout,
	"keepalive":         func(s *store) result { return s.keepAlive(64) },
	"keepalive-stream":  func(s *store) result { return s.keepAliveStream(12) },
	"lock":              func(s *store) result { return s.lock(16) },
	"background-writes": func(s *store) result { return s.backgroundWrites(16) },
}

// A store is the system under test. All clients share one connection to each member.
type store struct {
	*clientv3.Client
	ctx    context.Context
	values values
	// The store's revision before the workload.
	revision int64
}

func main() {
	flag.Parse()
	log.SetFlags(0)
	workload, found := workloads[flag.Arg(0)]
	if !found || *endpoints == "" {
		log.Fatal("usage: workloads -endpoints URLS [FLAGS] WORKLOAD")
	}
	log.SetPrefix("bench: " + flag.Arg(0) + ": ")
	// Before Go 1.20, every run would otherwise choose the same keys.
	rand.Seed(time.Now().UnixNano())

	ctx, cancel := context.WithTimeout(context.Background(), *timeout)
	defer cancel()
	if err := json.NewEncoder(os.Stdout).Encode(workload(connect(ctx))); err != nil {
		log.Fatal(err)
	}
}

func connect(ctx context.Context) *store {
	// By default, the client logs a warning for every failed call.
	logging := zap.NewProductionConfig()
	logging.Level.SetLevel(zap.ErrorLevel)
	client := must(clientv3.New(clientv3.Config{
		Endpoints:   strings.Split(*endpoints, ","),
		DialTimeout: 5 * time.Second,
		LogConfig:   &logging,
	}))
	revision := must(client.Get(ctx, "x")).Header.Revision
	return &store{Client: client, ctx: ctx, values: newValues(), revision: revision}
}

// must ends the program if a call failed.
func must[T any](response T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return response
}

// expect ends the program if a response is wrong.
func expect[T comparable](what string, got, want T) {
	if got != want {
		log.Fatalf("%s is %v instead of %v", what, got, want)
	}
}
