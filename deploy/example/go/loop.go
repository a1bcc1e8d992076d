// A loop that works only on the leader. Copy this folder, put your work into charge, and run:
//
//	go mod init billing && go mod tidy && DATABASE_URL=postgres://USER@HOST/DB go run .
package main

import (
	"context"
	"database/sql"
	"log"
	"os"
	"time"

	"billing/sidecar"
	_ "github.com/lib/pq"
)

var db *sql.DB

// guarded runs work in a transaction that fails if a larger token has passed this fence. Never pause for 5 s in it.
func guarded(ctx context.Context, fence string, token int64, work func(tx *sql.Tx) error) error {
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback() // does nothing after the commit
	if _, err := tx.ExecContext(ctx, "SET LOCAL idle_in_transaction_session_timeout = '5s'"); err != nil {
		return err
	}
	if _, err := tx.ExecContext(ctx, "CALL gavel_guard($1, $2, evict_after => '1s')", fence, token); err != nil {
		return err
	}
	if err := work(tx); err != nil {
		return err
	}
	return tx.Commit()
}

func charge(ctx context.Context, token int64) error {
	return guarded(ctx, "billing", token, func(tx *sql.Tx) error { // read and write only in here
		_, err := tx.ExecContext(ctx, "INSERT INTO charge SELECT count(*) + 1, $1 FROM charge", token)
		return err
	})
}

func loop(stop context.Context) error {
	return sidecar.Poll(stop, 20*time.Second, charge)
}

func main() {
	var err error
	if db, err = sql.Open("postgres", os.Getenv("DATABASE_URL")); err == nil {
		err = sidecar.UntilSigterm(loop)
	}
	if err != nil {
		log.Fatal(err)
	}
}
