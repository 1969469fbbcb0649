// Checkpointer is the application of the Kubernetes scenario for shards. It writes fenced checkpoints for each shard
// that it owns, and never checks that it still does, so only the fence stops a stale write.
//
// Each grant has keys of its own, SHARD.TOKEN.STAGE. Their revisions show in which order the map accepted the writes.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os/signal"
	"syscall"
	"time"

	coterie "coterie.dev/client/go"
)

const checkpointInterval = 20 * time.Second

func main() {
	group := flag.String("group", "devices", "the name of the group, and of the map")
	count := flag.Int("shards", 1000, "the number of shards")
	flag.Parse()
	if err := run(*group, *count); err != nil {
		log.Fatal(err)
	}
}

func run(name string, count int) error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	client, err := coterie.FromEnv()
	if err != nil {
		return err
	}
	defer client.Close()

	return client.Group(name).OwnShards(ctx, count, coterie.ShardOptions{}, func(ctx context.Context, shard *coterie.Shard) error {
		write := func(stage string) error {
			key := fmt.Sprintf("%d.%d.%s", shard.Index(), shard.Token(), stage)
			_, err := client.Map(name).Fenced(shard.Fence()).Put(context.WithoutCancel(ctx), key, nil)
			if errors.Is(err, coterie.ErrStaleTerm) {
				fmt.Println("fenced off", shard.Index())
			}
			return err
		}

		for stage := "first"; ; stage = "latest" {
			if err := write(stage); err != nil {
				return err
			}
			select {
			case <-time.After(checkpointInterval):
			case <-ctx.Done():
				return write("final")
			}
		}
	})
}
