// Uses deploy/example/go/sidecar. sidecar_files.py describes its arguments and output.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"time"

	"billing/sidecar"
)

func say(words ...any) {
	fmt.Println(append([]any{fmt.Sprintf("%.3f", float64(time.Now().UnixMicro())/1000)}, words...)...)
}

func seconds(variable string) time.Duration {
	duration, _ := time.ParseDuration(os.Getenv(variable) + "s")
	return duration
}

func work(ctx context.Context, kind string, token int64, due string) error {
	say("begin", kind, token, due)
	for ; ; time.Sleep(50 * time.Millisecond) {
		order, _ := os.ReadFile(kind)
		switch string(order) {
		case "finish":
			say("end", kind, token)
			return nil
		case "fail":
			panic("as ordered")
		case "exit":
			os.Exit(3)
		case "misuse":
			return sidecar.Lock(ctx, "", 0, nil)
		case "work":
			if ctx.Err() != nil {
				say("cancelled", kind, token)
				return nil
			}
		}
	}
}

func poll(stop context.Context) error {
	return sidecar.Poll(stop, seconds("WORK_S"), func(ctx context.Context, token int64) error { return work(ctx, "poll", token, "") })
}

func takeLock(context.Context) error {
	err := sidecar.Lock(context.Background(), os.Getenv("NAME"), seconds("WAIT_S"),
		func(ctx context.Context, token int64) error { return work(ctx, "lock", token, "") })
	if err == nil {
		say("returned", "lock")
	} else if errors.Is(err, sidecar.ErrBusy) {
		say("busy", "lock")
	} else {
		say("failed", "lock")
	}
	return nil
}

func run() error {
	job := sidecar.Job{Name: os.Getenv("NAME"), OncePer: 24 * time.Hour, Due: os.Getenv("DUE"), MaxTime: seconds("MAX_TIME_S"),
		Work: func(ctx context.Context, token int64, due string) error { return work(ctx, "job", token, due) }}
	if os.Args[1] == "make-up" {
		return job.MakeUp(os.Args[2])
	}
	known := map[string]func(context.Context) error{"poll": poll, "job": job.KeepCalling, "lock": takeLock}
	var tasks []func(context.Context) error
	for _, kind := range os.Args[1:] {
		tasks = append(tasks, known[kind])
	}
	return sidecar.UntilSigterm(tasks...)
}

func main() {
	if err := run(); err != nil {
		log.Fatal(err)
	}
}
