// Command tour writes, reads, watches and locks on rdb with etcd's Go client.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

func main() {
	endpoint := flag.String("endpoint", "http://127.0.0.1:2379", "URL of an etcd port of rdb")
	flag.Parse()
	if err := run(*endpoint); err != nil {
		log.Fatal(err)
	}
}

func run(endpoint string) error {
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{endpoint}})
	if err != nil {
		return err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()

	if _, err := client.Put(ctx, "color", "red"); err != nil {
		return err
	}
	read, err := client.Get(ctx, "color")
	if err != nil {
		return err
	}
	if len(read.Kvs) == 0 {
		return errors.New("another client deleted the key")
	}
	row := read.Kvs[0]
	fmt.Printf("read: %s\n", row.Value)

	// Write only if the row has not changed since the read.
	unchanged := clientv3.Compare(clientv3.ModRevision("color"), "=", row.ModRevision)
	for _, color := range []string{"green", "blue"} {
		write, err := client.Txn(ctx).If(unchanged).Then(clientv3.OpPut("color", color)).Commit()
		if err != nil {
			return err
		}
		if write.Succeeded {
			fmt.Println("wrote:", color)
		} else {
			fmt.Println("conflict:", color)
		}
	}

	// Watch for the first change after the read.
	message, open := <-client.Watch(ctx, "color", clientv3.WithRev(row.ModRevision+1))
	if !open {
		return ctx.Err()
	}
	if err := message.Err(); err != nil {
		return err
	}
	fmt.Printf("watched: %s\n", message.Events[0].Kv.Value)

	return writeUnderLock(ctx, client)
}

func writeUnderLock(ctx context.Context, client *clientv3.Client) error {
	// The session renews a lease. Closing it revokes the lease, which releases the lock.
	session, err := concurrency.NewSession(client, concurrency.WithContext(ctx))
	if err != nil {
		return err
	}
	defer session.Close()
	lock := concurrency.NewMutex(session, "report")
	if err := lock.Lock(ctx); err != nil {
		return err
	}

	// The comparison fails if the lock was lost meanwhile.
	write, err := client.Txn(ctx).If(lock.IsOwner()).Then(clientv3.OpPut("result", "done")).Commit()
	if err != nil {
		return err
	}
	if !write.Succeeded {
		return errors.New("lost the lock")
	}
	fmt.Println("wrote under the lock")
	return nil
}
