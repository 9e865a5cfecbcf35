// Command open-loop loads a store with requests that arrive at random (a Poisson process), whether or not earlier
// ones are answered. It uses etcd's client, whose pings are part of a server's work, and prints its figures as JSON.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	connections = 30
	keys        = 1000
	valueBytes  = 256
	// Arrivals beyond this many open requests are dropped, so that an overloaded store rejects none.
	maxOpen = 1000
	// Time for connecting and for the last responses.
	grace = 30 * time.Second
)

var (
	endpoints = flag.String("endpoints", "", "comma-separated client URLs")
	rate      = flag.Float64("rate", 0, "arrivals per second")
	duration  = flag.Duration("duration", 2*time.Second, "time of arrivals")
	seed      = flag.Uint64("seed", 0, "seed of times, connections and keys")
	reads     = flag.Bool("reads", false, "send linearizable reads instead of puts")
)

func main() {
	flag.Parse()
	if *endpoints == "" || *rate <= 0 || *duration <= 0 {
		log.Fatal("needs --endpoints, and a positive --rate and --duration")
	}
	ctx, cancel := context.WithTimeout(context.Background(), *duration+grace)
	defer cancel()
	clients := connect(ctx, strings.Split(*endpoints, ","))
	start := time.Now()
	latencies := load(ctx, clients)
	seconds := time.Since(start).Seconds()
	slices.Sort(latencies)
	check(json.NewEncoder(os.Stdout).Encode(map[string]float64{
		"rate":    float64(len(latencies)) / seconds,
		"seconds": seconds,
		"p50":     latencies[len(latencies)/2].Seconds(),
		"p99":     latencies[len(latencies)*99/100].Seconds(),
	}))
}

func connect(ctx context.Context, urls []string) (clients []*clientv3.Client) {
	for at := range connections {
		client, err := clientv3.NewFromURL(urls[at%len(urls)])
		check(err)
		_, err = client.Get(ctx, "health")
		check(err)
		clients = append(clients, client)
	}
	return clients
}

// load returns the time of each request from its planned arrival, so that a late generator hides no delay.
func load(ctx context.Context, clients []*clientv3.Client) (latencies []time.Duration) {
	random, value := rand.New(rand.NewPCG(*seed, 0)), strings.Repeat("v", valueBytes)
	open := make(chan struct{}, maxOpen)
	var requests sync.WaitGroup
	var lock sync.Mutex
	start := time.Now()
	for at := 0.0; at < duration.Seconds(); at += random.ExpFloat64() / *rate {
		due := start.Add(time.Duration(at * float64(time.Second)))
		client, number := clients[random.IntN(len(clients))], random.IntN(keys)
		sleepUntil(due)
		select {
		case open <- struct{}{}:
		default:
			continue
		}
		requests.Go(func() {
			check(send(ctx, client, fmt.Sprintf("%016d", number), value))
			<-open
			lock.Lock()
			defer lock.Unlock()
			latencies = append(latencies, time.Since(due))
		})
	}
	requests.Wait()
	return latencies
}

func send(ctx context.Context, client *clientv3.Client, key, value string) (err error) {
	if *reads {
		_, err = client.Get(ctx, key)
	} else {
		_, err = client.Put(ctx, key, value)
	}
	return err
}

// sleepUntil avoids Go's timers, which round up to a millisecond and would send requests in bursts.
func sleepUntil(due time.Time) {
	for left := time.Until(due); left > 0; left = time.Until(due) {
		delay := syscall.NsecToTimespec(left.Nanoseconds())
		if err := syscall.Nanosleep(&delay, nil); err != syscall.EINTR {
			check(err)
		}
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
