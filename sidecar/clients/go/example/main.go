package main

import (
	"context"
	"fmt"
	"gavel"
	"log"
	"time"
)

func save(token uint64) error {
	_, err := fmt.Println("write with", token)
	return err
}

func work(ctx context.Context, token uint64) error {
	for ctx.Err() == nil { // otherwise stop now, because the lease ends soon
		if err := save(token); err != nil {
			log.Print("saving failed; trying again: ", err)
		}
		select {
		case <-ctx.Done():
		case <-time.After(time.Second):
		}
	}
	return nil
}

func main() {
	log.Fatal(gavel.New(gavel.Options{}).Run(context.Background(), work))
}
