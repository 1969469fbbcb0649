// The application of a pod in `make bench-faults`, and the probes that measure the floor of a write.
//
//	pod coterie NAME ENDPOINT
//	pod etcd NAME ENDPOINTS CERTIFICATE_DIRECTORY
//	pod echo IP | ping IP | flush FILE
//
// The application campaigns for one lead, holds a lock of its own, and starts three small writes a second. A line
// "COUNT KIB IN_FLIGHT SECONDS" on its input adds a load. Each line of its output starts with the Unix time:
//
//	lead+, lock+ or shard+ TOKEN           a claim begins; with "-" it ends
//	wrote MS, or failed MS ERROR           a small write has ended
//	load WRITTEN FAILED SECONDS MEDIAN_MS  a load has ended
package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"log"
	"math"
	"os"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"
)

const (
	writeInterval = time.Second / 3
	writeTimeout  = 5 * time.Second
	retryPause    = 100 * time.Millisecond
	loadKeys      = 256
)

type putFunc func(ctx context.Context, key string, value []byte) error

func main() {
	switch args := os.Args[1:]; {
	case len(args) == 3 && args[0] == "coterie":
		serve(args[1], startCoterie(args[1], args[2]))
	case len(args) == 4 && args[0] == "etcd":
		serve(args[1], startEtcd(args[1], args[2], args[3]))
	case len(args) == 2 && args[0] == "echo":
		echo(args[1])
	case len(args) == 2 && args[0] == "ping":
		ping(args[1])
	case len(args) == 2 && args[0] == "flush":
		flush(args[1])
	default:
		log.Fatal("unknown arguments; `make bench-faults` runs this program")
	}
}

// serve writes until the input ends.
func serve(name string, put putFunc) {
	go func() {
		for range time.Tick(writeInterval) {
			go func() {
				if ms, err := put.timed(name, []byte("small")); err != nil {
					report("failed", ms, err)
				} else {
					report("wrote", ms)
				}
			}()
		}
	}()

	for {
		var count, kib, inFlight, seconds float64
		if _, err := fmt.Scan(&count, &kib, &inFlight, &seconds); err != nil {
			return
		}
		value := make([]byte, int(kib*1024))
		rand.Read(value)
		load(put, value, int(inFlight), count, seconds)
	}
}

// load writes in a closed loop, up to a count or a time. Either may be infinite.
func load(put putFunc, value []byte, inFlight int, count, seconds float64) {
	var begun, failed atomic.Int64
	var writers sync.WaitGroup
	timesMs, started := make([][]float64, inFlight), time.Now()
	for writer := range inFlight {
		writers.Go(func() {
			for n := begun.Add(1); float64(n) <= count && time.Since(started).Seconds() < seconds; n = begun.Add(1) {
				if ms, err := put.timed(strconv.FormatInt(n%loadKeys, 10), value); err == nil {
					timesMs[writer] = append(timesMs[writer], ms)
				} else {
					failed.Add(1)
					time.Sleep(retryPause)
				}
			}
		})
	}
	writers.Wait()

	took, written := time.Since(started), slices.Concat(timesMs...)
	report("load", len(written), failed.Load(), took.Seconds(), median(written))
}

func (put putFunc) timed(key string, value []byte) (ms float64, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), writeTimeout)
	defer cancel()
	started := time.Now()
	err = put(ctx, key, value)
	return msSince(started), err
}

func report(words ...any) {
	fmt.Printf("%.6f %s", float64(time.Now().UnixMicro())/1e6, fmt.Sprintln(words...))
}

func msSince(started time.Time) float64 { return float64(time.Since(started).Microseconds()) / 1e3 }

func median(values []float64) float64 {
	if len(values) == 0 {
		return math.NaN()
	}
	slices.Sort(values)
	return values[len(values)/2]
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
