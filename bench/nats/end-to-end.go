// End-to-end load generator for NATS JetStream, with the protocol of bench/end-to-end/generator.ts.
package main

import (
	"bufio"
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// Cumulative acknowledgements correspond to the periodic offset commits of the other systems.
const ackEvery = 1024

type generator struct {
	js                    jetstream.JetStream
	origin                time.Time
	text                  []byte
	subject               string
	consuming             jetstream.ConsumeContext
	current               atomic.Pointer[meter]
	acknowledged, backlog atomic.Int64
	sending               atomic.Bool
	stopped               chan struct{}
	started               atomic.Int64
	failuresLock          sync.Mutex
	failures              map[string]int
}

func (g *generator) fail(err error) {
	g.failuresLock.Lock()
	defer g.failuresLock.Unlock()
	g.failures["unknown: "+err.Error()]++
}

func (g *generator) takeFailures() []byte {
	g.failuresLock.Lock()
	defer g.failuresLock.Unlock()
	text, err := json.Marshal(g.failures)
	check(err)
	clear(g.failures)
	return text
}

func endToEnd(servers string) {
	g := &generator{origin: time.Now(), failures: map[string]int{}}
	g.js, _ = connect(servers, 1<<20)
	g.current.Store(&meter{})
	since := time.Now()
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		words := strings.SplitN(input.Text(), " ", 5)
		number := func(at int) int {
			n, err := strconv.Atoi(words[at])
			check(err)
			return n
		}
		switch words[0] {
		case "open":
			g.open(servers, words[1])
		case "start":
			text, err := os.ReadFile(words[4])
			check(err)
			g.text = text
			g.start(number(1), number(2), number(3))
		case "stop":
			g.sending.Store(false)
			<-g.stopped
		}
		m := g.current.Swap(&meter{})
		fmt.Printf("{\"seconds\":%.6f,\"started\":%d,\"acknowledged\":%d,\"failures\":%s,\"delivered\":%d,\"backlog\":%d,\"p50\":%.3f,\"p99\":%.3f}\n",
			time.Since(since).Seconds(), g.started.Swap(0), g.acknowledged.Swap(0), g.takeFailures(), m.count(), g.backlog.Load(), m.at(0.5), m.at(0.99))
		since = time.Now()
	}
}

func (g *generator) open(servers, stream string) {
	if g.consuming != nil {
		g.consuming.Stop()
		<-g.consuming.Closed()
	}
	g.subject = stream + ".load"
	g.backlog.Store(0)
	makeStream(servers, stream, g.subject)
	ctx, cancel := context.WithTimeout(context.Background(), readyWithin)
	defer cancel()
	consumer, err := g.js.CreateOrUpdateConsumer(ctx, stream, jetstream.ConsumerConfig{
		Durable: "load", DeliverPolicy: jetstream.DeliverNewPolicy, AckPolicy: jetstream.AckAllPolicy,
		AckWait: time.Hour, MaxAckPending: -1,
	})
	check(err)
	count := 0
	g.consuming, err = consumer.Consume(func(message jetstream.Msg) {
		due := time.Duration(binary.BigEndian.Uint64(message.Data()))
		g.current.Load().record(time.Since(g.origin) - due)
		g.backlog.Add(-1)
		if count++; count%ackEvery == 0 {
			message.Ack()
		}
	}, jetstream.PullMaxMessages(8192))
	check(err)
}

func (g *generator) start(size, rate, inFlight int) {
	g.sending.Store(true)
	g.stopped = make(chan struct{})
	flying := make(chan jetstream.PubAckFuture, inFlight)
	go func() {
		defer close(g.stopped)
		for future := range flying {
			select {
			case <-future.Ok():
				g.acknowledged.Add(1)
				g.backlog.Add(1)
			case err := <-future.Err():
				g.fail(err)
			}
		}
	}()
	go func() {
		defer close(flying)
		first := time.Since(g.origin)
		for sequence := 0; g.sending.Load(); sequence++ {
			due := time.Since(g.origin)
			if rate > 0 {
				now := due
				due = first + time.Duration(sequence)*time.Second/time.Duration(rate)
				time.Sleep(due - now)
			}
			from := sequence * size % len(g.text)
			body := slices.Clone(g.text[from : from+size])
			binary.BigEndian.PutUint64(body, uint64(due))
			g.started.Add(1)
			if future, err := g.js.PublishAsync(g.subject, body); err == nil {
				flying <- future
			} else {
				g.fail(err)
			}
		}
	}()
}
