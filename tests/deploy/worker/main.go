// The application of test_cluster.py. Its work is a datagram to $REPORT_TO after each yes:
//
//	POD TOKEN NOW TRUSTED_UNTIL      with times in nanoseconds since 1970
//
// Announced work goes on sending those until it ends, without asking again.
// As a migration, it only prints TOKEN BEGIN END.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"net"
	"net/http"
	"os"
	"os/signal"
	"sync/atomic"
	"syscall"
	"time"

	"gavel"
)

const crashed = "/state/crashed" // outlives the container
const jobTime = 8 * time.Second

var (
	attach     = flag.Bool("attach", false, "use the client's Run instead of asking over HTTP")
	every      = flag.Duration("every", 100*time.Millisecond, "time between two checks")
	workTime   = flag.Duration("work", 0, "announce each piece of work, and take this long for it")
	abandons   = flag.Bool("abandon", false, "exit at SIGTERM even during announced work")
	saysDone   = flag.Bool("say-done", false, "send work=0s before the exit")
	startTime  = flag.Duration("start", 0, "time until it is ready")
	stopTime   = flag.Duration("stop", 0, "time from SIGTERM to the exit")
	readyLeads = flag.Bool("ready-if-leading", false, "be ready only while leading")
	broken     = flag.Bool("broken", false, "exit at once")
	migrate    = flag.Duration("migrate", 0, "be a migration that takes this long")

	leading atomic.Bool
	hung    atomic.Bool // the work has stopped, but probes still pass
	unready atomic.Bool // probes fail, but the port is open
)

// A permit returns the token, or 0, and how long that may be trusted.
type permit func() (uint64, time.Time)

func ask(query string) (uint64, time.Time) {
	var answer struct {
		Token    uint64 `json:"token"`
		ValidFor int64  `json:"valid_for_ms"`
	}
	asked := time.Now()
	if reply, err := (&http.Client{Timeout: time.Second}).Get("http://localhost:4040/v1/leader" + query); err == nil {
		defer reply.Body.Close()
		if json.NewDecoder(reply.Body).Decode(&answer) == nil {
			return answer.Token, asked.Add(time.Duration(answer.ValidFor) * time.Millisecond)
		}
	}
	return 0, asked
}

func poll() (uint64, time.Time) {
	if *workTime > 0 {
		return ask("?work=5m")
	}
	return ask("")
}

func doPiece(report net.Conn, token uint64, until time.Time) {
	pod, _ := os.Hostname()
	end := time.Now().Add(*workTime)
	for {
		fmt.Fprintln(report, pod, token, time.Now().UnixNano(), until.UnixNano())
		if !time.Now().Before(end) {
			return
		}
		time.Sleep(*every)
	}
}

func work(ctx context.Context, report net.Conn, allowed permit) {
	tick := time.NewTicker(*every)
	defer tick.Stop()
	defer leading.Store(false)
	for ctx.Err() == nil {
		if hung.Load() {
			<-ctx.Done()
			return
		}
		token, until := allowed()
		leading.Store(token != 0)
		if token != 0 {
			doPiece(report, token, until)
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
		}
	}
}

// runJob calls a job that takes jobTime, and replies with 200 after a run, or with 204 if it was skipped.
func runJob(w http.ResponseWriter) {
	ran, err := gavel.New(gavel.Options{}).Job("report", jobTime, func(uint64) error {
		time.Sleep(jobTime)
		return nil
	})
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
	} else if !ran {
		w.WriteHeader(http.StatusNoContent)
	}
}

func serve(w http.ResponseWriter, request *http.Request) {
	switch request.URL.Path {
	case "/crash":
		log.Fatal("crashing for good: ", os.WriteFile(crashed, nil, 0o600))
	case "/job":
		runJob(w)
		return
	case "/hang":
		hung.Store(true)
	case "/unready":
		unready.Store(true)
	case "/ready":
		if unready.Load() {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		if !*readyLeads {
			return
		}
	}
	if !leading.Load() {
		w.WriteHeader(http.StatusServiceUnavailable)
	}
}

func main() {
	flag.Parse()
	if *migrate > 0 {
		began := time.Now()
		time.Sleep(*migrate)
		fmt.Println(os.Getenv("GAVEL_TOKEN"), began.UnixNano(), time.Now().UnixNano())
		return
	}
	if _, err := os.Stat(crashed); err == nil || *broken {
		log.Fatal("broken")
	}
	report, err := net.Dial("udp", os.Getenv("REPORT_TO"))
	if err != nil {
		log.Fatal(err)
	}
	running, _ := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	select {
	case <-time.After(*startTime):
	case <-running.Done():
		return
	}
	server := &http.Server{Addr: ":8080", Handler: http.HandlerFunc(serve)}
	go server.ListenAndServe()
	go func() {
		<-running.Done()
		if *abandons {
			os.Exit(0)
		}
		server.Close() // as most servers do, before the work has ended
	}()
	if *attach {
		gavel.New(gavel.Options{}).Run(running, func(term context.Context, token uint64) error {
			work(term, report, func() (uint64, time.Time) { return token, time.Now() })
			return nil
		})
	} else {
		work(running, report, poll)
	}
	if *saysDone {
		ask("?work=0s")
	}
	time.Sleep(*stopTime)
}
