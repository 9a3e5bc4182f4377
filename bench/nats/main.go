// Load generator for NATS JetStream. Its only argument is the list of servers; end-to-end.go has the commands.
package main

import (
	"context"
	"fmt"
	"math/bits"
	"os"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

const readyWithin = 120 * time.Second

// A latency histogram with 1/64 precision. It stores microseconds and reports milliseconds.
type meter struct {
	buckets [64 * 40]atomic.Int64
}

func (m *meter) record(latency time.Duration) {
	micros := uint64(max(0, latency.Microseconds()))
	shift := max(0, bits.Len64(micros)-7)
	m.buckets[min(len(m.buckets)-1, shift*64+int(micros>>shift))].Add(1)
}

func (m *meter) count() int64 {
	var sum int64
	for i := range m.buckets {
		sum += m.buckets[i].Load()
	}
	return sum
}

func (m *meter) at(share float64) float64 {
	wanted := max(1, int64(float64(m.count())*share+0.999999))
	var sum int64
	for i := range m.buckets {
		sum += m.buckets[i].Load()
		if sum >= wanted {
			return upper(i) / 1e3
		}
	}
	return 0
}

// Values below 128 have one bucket each; every higher power of two has 64 buckets.
func upper(index int) float64 {
	if index < 128 {
		return float64(index)
	}
	shift := index/64 - 1
	return float64(uint64(index-shift*64+1) << shift)
}

func main() {
	endToEnd(os.Args[1])
}

func makeStream(servers, stream, subject string) {
	js, nc := connect(servers, 1)
	defer nc.Close()
	config := jetstream.StreamConfig{
		Name: stream, Subjects: []string{subject}, Replicas: 3, Storage: jetstream.FileStorage,
		// Deduplication applies only to messages with an id, and these have none.
		Duplicates: time.Second,
	}
	var err error
	for end := time.Now().Add(readyWithin); time.Now().Before(end); time.Sleep(200 * time.Millisecond) {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		_, err = js.CreateOrUpdateStream(ctx, config)
		if err == nil {
			_, err = js.Publish(ctx, subject, []byte("first"))
		}
		cancel()
		if err == nil {
			return
		}
	}
	check(err)
}

func connect(servers string, pending int) (jetstream.JetStream, *nats.Conn) {
	nc, err := nats.Connect(servers, nats.MaxReconnects(-1))
	check(err)
	js, err := jetstream.New(nc, jetstream.WithPublishAsyncMaxPending(pending), jetstream.WithPublishAsyncTimeout(10*time.Second))
	check(err)
	return js, nc
}

func check(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
