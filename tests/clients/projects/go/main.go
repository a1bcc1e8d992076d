package main

import (
	"fmt"
	"gavel"
	"gavel/gavelfake"
	"log"
	"time"
)

func work(token uint64) error {
	_, err := fmt.Println("work")
	return err
}

func main() {
	g := gavel.New(gavel.Options{})
	token, err := g.RequireLeader()
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("token", token)
	if _, err := g.Job("import", time.Minute, work, gavel.JobOptions{Now: true}); err != nil {
		log.Fatal(err)
	}
	if g = gavelfake.New().Gavel; g.IsLeader() {
		log.Fatal("a new fake leads")
	}
}
