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

func charge(ctx context.Context, token int64) error {
	tx, err := db.BeginTx(ctx, nil) // the end of ctx rolls back
	if err == nil {
		_, err = tx.ExecContext(ctx, "SET LOCAL idle_in_transaction_session_timeout = '5s'")
	}
	if err == nil {
		_, err = tx.ExecContext(ctx, "CALL gavel_guard('billing', $1, evict_after => '1s')", token)
	}
	if err == nil { // your work
		_, err = tx.ExecContext(ctx, "INSERT INTO charge SELECT count(*) + 1, $1 FROM charge", token)
	}
	if err != nil {
		return err
	}
	return tx.Commit()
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
