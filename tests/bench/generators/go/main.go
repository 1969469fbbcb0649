// Generator puts the benchmark's load on Coterie, with its Go SDK or without, or on etcd through its Go client.
//
// It opens one connection for each endpoint among its arguments, prints "ready", warms up, measures, and prints the
// latency of each measured operation in nanoseconds, one on a line. The first failed operation ends it with status 1.
//
// With -slices, it runs only when asked: for each line of its input it runs for -seconds, and prints how many
// operations it has completed.
package main

import (
	"bufio"
	"context"
	"flag"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"sync"
	"sync/atomic"
	"time"

	coterie "coterie.dev/client/go"
	etcd "go.etcd.io/etcd/client/v3"
)

// The load of tests/bench/src/load.rs.
const (
	keyCount   = 10_000
	mapCount   = 12
	valueCount = 64
	valueBytes = 256
	timeout    = 10 * time.Second
)

var (
	client    = flag.String("client", "go", "go, go_stream or etcd_go")
	operation = flag.String("operation", "write", "write, read_linearizable, or with the SDK task_cycle")
	inFlight  = flag.Int("in-flight", 64, "the operations in flight, spread over the connections")
	warmUp    = flag.Float64("warm-up", 1, "the seconds before the measurement")
	seconds   = flag.Float64("seconds", 1, "the seconds of the measurement")
	seed      = flag.Uint64("seed", 1, "the seed for keys and values")
	inSlices  = flag.Bool("slices", false, "run once for each line of the input")
)

// All connections share the keys, so that the load itself costs little.
var (
	keys     = sync.OnceValue(func() []string { return names("key-%05d", keyCount) })
	etcdKeys = sync.OnceValue(func() []string { return names("key/%05d", keyCount) })
)

// A connection writes and reads keys by their number. Reading a missing key is an error.
type connection struct {
	put func(ctx context.Context, key int, value []byte) error
	get func(ctx context.Context, key int) error
	// submit returns when a worker has acked the task.
	submit func(ctx context.Context, value []byte) error
}

func connectCoterie(endpoint string) (connection, error) {
	client, err := coterie.Dial(endpoint)
	if err != nil {
		return connection{}, err
	}
	keys := keys()
	var maps []*coterie.Map
	for _, name := range names("map-%d", mapCount) {
		maps = append(maps, client.Map(name))
	}
	group := client.Group("tasks")
	queue := group.Queue("tasks")
	if *operation == "task_cycle" {
		if _, err := group.Create(context.Background(), nil); err != nil {
			return connection{}, err
		}
		go ackAll(queue)
	}
	return connection{
		submit: func(ctx context.Context, value []byte) error {
			task, err := queue.Submit(ctx, value)
			if err == nil {
				_, err = task.End(ctx)
			}
			return err
		},
		put: func(ctx context.Context, key int, value []byte) error {
			_, err := maps[key%mapCount].Put(ctx, keys[key], value)
			return err
		},
		get: func(ctx context.Context, key int) error {
			_, err := maps[key%mapCount].Get(ctx, keys[key])
			return err
		},
	}, nil
}

func ackAll(queue *coterie.Queue) {
	ctx := context.Background()
	for task, err := range queue.Consume(ctx, *inFlight) {
		if err != nil {
			log.Fatalf("consume failed: %v", err)
		}
		go func() {
			if err := task.Ack(ctx); err != nil {
				log.Fatalf("ack failed: %v", err)
			}
		}()
	}
}

func connectEtcd(endpoint string) (connection, error) {
	client, err := etcd.New(etcd.Config{Endpoints: []string{endpoint}})
	if err != nil {
		return connection{}, err
	}
	keys := etcdKeys()
	return connection{
		put: func(ctx context.Context, key int, value []byte) error {
			_, err := client.Put(ctx, keys[key], string(value))
			return err
		},
		get: func(ctx context.Context, key int) error {
			found, err := client.Get(ctx, keys[key])
			if err == nil && len(found.Kvs) == 0 {
				return fmt.Errorf("there is no key %s", keys[key])
			}
			return err
		},
	}, nil
}

func names(format string, count int) []string {
	all := make([]string, count)
	for number := range all {
		all[number] = fmt.Sprintf(format, number)
	}
	return all
}

// A slot has one operation in flight.
type slot struct {
	connection
	values    [][]byte
	random    *rand.Rand
	latencies []time.Duration
}

func (s *slot) operate() {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()

	var err error
	switch key := s.random.IntN(keyCount); *operation {
	case "write":
		err = s.put(ctx, key, s.values[s.random.IntN(valueCount)])
	case "read_linearizable":
		err = s.get(ctx, key)
	case "task_cycle":
		err = s.submit(ctx, s.values[s.random.IntN(valueCount)])
	}
	if err != nil {
		log.Fatalf("%s failed: %v", *operation, err)
	}
}

// run repeats the operation until end, and records those that complete between begin and end.
func (s *slot) run(begin, end time.Time) {
	for started := time.Now(); started.Before(end); {
		s.operate()
		now := time.Now()
		if now.After(begin) && now.Before(end) {
			s.latencies = append(s.latencies, now.Sub(started))
		}
		started = now
	}
}

// runSlice keeps all slots busy for the given seconds, and returns the number of their operations.
func runSlice(slots []*slot) int64 {
	end := time.Now().Add(time.Duration(*seconds * float64(time.Second)))
	var count atomic.Int64
	var running sync.WaitGroup
	for _, slot := range slots {
		running.Go(func() {
			for time.Now().Before(end) {
				slot.operate()
				count.Add(1)
			}
		})
	}
	running.Wait()
	return count.Load()
}

func randomValues() [][]byte {
	random := rand.New(rand.NewPCG(*seed, 0))
	values := make([][]byte, valueCount)
	for number := range values {
		for range valueBytes {
			values[number] = append(values[number], byte(random.Uint32()))
		}
	}
	return values
}

func main() {
	flag.Parse()
	clients := map[string]func(string) (connection, error){"go": connectCoterie, "go_stream": connectStream, "etcd_go": connectEtcd}
	connect := clients[*client]
	isKnown := *operation == "write" || *operation == "read_linearizable" || (*operation == "task_cycle" && *client == "go")
	if connect == nil || flag.NArg() == 0 || !isKnown {
		log.Fatal("usage: generator [OPTION…] ENDPOINT…; -help lists the options")
	}

	var connections []connection
	for _, endpoint := range flag.Args() {
		opened, err := connect(endpoint)
		if err != nil {
			log.Fatalf("connect to %s: %v", endpoint, err)
		}
		connections = append(connections, opened)
	}

	values := randomValues()
	slots := make([]*slot, *inFlight)
	for number := range slots {
		random := rand.New(rand.NewPCG(*seed, uint64(number)+1))
		slots[number] = &slot{connection: connections[number%len(connections)], values: values, random: random}
		// The clients connect on first use.
		if number < len(connections) {
			slots[number].operate()
		}
	}
	fmt.Println("ready")
	if *inSlices {
		for input := bufio.NewScanner(os.Stdin); input.Scan(); {
			fmt.Println(runSlice(slots))
		}
		return
	}

	begin := time.Now().Add(time.Duration(*warmUp * float64(time.Second)))
	end := begin.Add(time.Duration(*seconds * float64(time.Second)))
	var running sync.WaitGroup
	for _, slot := range slots {
		running.Go(func() { slot.run(begin, end) })
	}
	running.Wait()

	output := bufio.NewWriter(os.Stdout)
	for _, slot := range slots {
		for _, latency := range slot.latencies {
			fmt.Fprintln(output, latency.Nanoseconds())
		}
	}
	if err := output.Flush(); err != nil {
		log.Fatal(err)
	}
}
