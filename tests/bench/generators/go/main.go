// Generator puts the benchmark's load on Coterie, with its Go SDK or without, or on etcd through its Go client.
//
// It opens one connection for each endpoint among its arguments, prints "ready", warms up, measures, and prints the
// latency of each measured operation in nanoseconds, one on a line. The first failed operation ends it with status 1.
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
	operation = flag.String("operation", "write", "write or read_linearizable")
	inFlight  = flag.Int("in-flight", 64, "the operations in flight, spread over the connections")
	warmUp    = flag.Float64("warm-up", 1, "the seconds before the measurement")
	seconds   = flag.Float64("seconds", 1, "the seconds of the measurement")
	seed      = flag.Uint64("seed", 1, "the seed for keys and values")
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
	return connection{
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
	if key := s.random.IntN(keyCount); *operation == "write" {
		err = s.put(ctx, key, s.values[s.random.IntN(valueCount)])
	} else {
		err = s.get(ctx, key)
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
	if connect == nil || flag.NArg() == 0 || (*operation != "write" && *operation != "read_linearizable") {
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
