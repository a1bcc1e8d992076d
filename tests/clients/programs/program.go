// Go test program for ../languages.py: program SOCKET ELECTION
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"sync"
	"syscall"
	"time"
	"unsafe"

	"gavel"
)

func nowNs() int64 {
	var t syscall.Timespec
	syscall.Syscall(syscall.SYS_CLOCK_GETTIME, 7, uintptr(unsafe.Pointer(&t)), 0)
	return t.Nano()
}

func text(token uint64) string {
	if token == 0 {
		return "-"
	}
	return fmt.Sprint(token)
}

var finish = make(chan struct{}, 1)
var mayReturn = make(chan struct{}, 1) // lets onRevoke return

func exitIf(variable string) {
	if os.Getenv(variable) != "" {
		fmt.Println("failed")
		runtime.Goexit()
	}
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

func revoked(token uint64) {
	fmt.Println("revoked", token, nowNs())
	exitIf("THROWS")
	if os.Getenv("SLOW") != "" {
		<-mayReturn
	}
}

func churn(g *gavel.Gavel) {
	var all sync.WaitGroup
	for i := 0; i < 4; i++ {
		all.Add(1)
		go func() {
			defer all.Done()
			for i := 0; i < 25; i++ {
				g.Attach(revoked)
				g.Detach()
			}
		}()
	}
	all.Wait()
	fmt.Println("churned")
}

func work(ctx context.Context, token uint64) error {
	fmt.Println("started", token, nowNs())
	exitIf("EXITS")
	select {
	case <-ctx.Done():
		fmt.Println("cancelled", token, nowNs())
		<-finish
	case <-finish:
	}
	fmt.Println("stopped", token, nowNs())
	if os.Getenv("FAILS") != "" {
		return errFails
	}
	return nil
}

var errFails = errors.New("as the test wants")

func runJob(ctx context.Context, g *gavel.Gavel) {
	timeout, err := time.ParseDuration(os.Getenv("JOB_TIMEOUT_MS") + "ms")
	if err != nil {
		timeout = time.Minute
	}
	period, err := time.ParseDuration(os.Getenv("JOB_PERIOD_MS") + "ms")
	if err != nil {
		period = time.Minute
	}
	name, options := os.Getenv("JOB_NAME"), gavel.JobOptions{Timeout: timeout}
	if name == "" {
		name = "import"
	}
	if os.Getenv("JOB_OPTIONS") != "" {
		options.Overlap, options.OverdueAfter = true, 96*time.Hour
	}
	fmt.Sscan(os.Getenv("JOB_RETRIES"), &options.Retries)
	if os.Getenv("JOB_RETRIES") == "0" {
		options.Retries = gavel.NoRetries
	}
	work := func(token uint64, due string) error {
		fmt.Println("working", token, due)
		exitIf("EXITS")
		<-finish
		if os.Getenv("FAILS") != "" {
			return errFails
		}
		return nil
	}
	var ran bool
	if due, named := os.LookupEnv("JOB_DUE"); named {
		ran, err = g.JobDue(ctx, name, period, due, work, options)
	} else {
		ran, err = g.JobContext(ctx, name, period, func(token uint64) error { return work(token, "") }, options)
	}
	if errors.Is(err, gavel.ErrUndecided) || errors.Is(err, context.Canceled) {
		fmt.Println("job undecided", err)
	} else if ran && err == errFails {
		fmt.Println("job failed")
	} else {
		fmt.Println("job", ran)
	}
}

func record(due int64, token uint64) error {
	file, err := os.OpenFile(os.Getenv("RUNS"), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o644)
	if err == nil {
		_, err = fmt.Fprintln(file, due, token)
		file.Close()
	}
	return err
}

func schedule(g *gavel.Gavel) {
	for {
		time.Sleep(time.Until(time.Now().Truncate(time.Second).Add(time.Second)))
		due := time.Now().Round(time.Second).Unix()
		ran, err := g.Job("tick", time.Second, func(token uint64) error { return record(due, token) })
		if err != nil {
			fmt.Println("called", err)
		} else {
			fmt.Println("called", ran)
		}
	}
}

func main() {
	g := gavel.New(gavel.Options{Socket: os.Args[1], Election: os.Args[2]})
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	lines := bufio.NewScanner(os.Stdin)
	for lines.Scan() {
		switch lines.Text() {
		case "holder":
			if holder := g.Holder(); holder != nil {
				fmt.Println("holder", holder.Identity, holder.IsSelf, holder.Address)
			} else {
				fmt.Println("holder -")
			}
		case "is_leader":
			fmt.Println("is_leader", g.IsLeader())
		case "token":
			fmt.Println("token", text(g.Token()))
		case "require":
			if token, err := g.RequireLeader(); err != nil {
				fmt.Println("require not-leader", err)
			} else {
				fmt.Println("require", token)
			}
		case "problem":
			if problem := g.Problem(); problem != nil {
				fmt.Println("problem", problem.Reason, problem.Text)
			} else {
				fmt.Println("problem -")
			}
		case "watch":
			g.OnChange(ctx, func(leader bool, token uint64) {
				fmt.Println("change", leader, text(token))
				exitIf("THROWS")
				for leader && exists(os.Getenv("BLOCKER")) {
					time.Sleep(10 * time.Millisecond)
				}
			})
		case "attach":
			g.Attach(revoked)
		case "attach_only":
			g.Attach(nil)
		case "detach":
			g.Detach()
			fmt.Println("detached")
		case "close":
			cancel()
			fmt.Println("closed")
		case "run":
			go func() {
				if err := g.Run(ctx, work); err != nil {
					fmt.Println("refused", err)
				} else {
					fmt.Println("returned")
				}
			}()
		case "job":
			go runJob(ctx, g)
		case "schedule":
			go schedule(g)
		case "finish":
			finish <- struct{}{}
		case "go":
			mayReturn <- struct{}{}
		case "churn":
			churn(g)
		}
	}
}
