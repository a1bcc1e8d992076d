// Go program for ../test_fakes.py: fakes fake|real
package main

import (
	"context"
	"errors"
	"fmt"
	"gavel"
	"gavel/gavelfake"
	"os"
	"time"
)

const name = "order 42"

var background = context.Background()

// locked returns the code of the error, or "".
func locked(g *gavel.Gavel, wait time.Duration, slots int, work func(*gavel.Lock)) string {
	err := g.Lock(background, name, func(_ context.Context, lock *gavel.Lock) error {
		work(lock)
		return nil
	}, gavel.LockOptions{Wait: wait, Slots: slots})
	if failure := new(gavel.LockError); errors.As(err, &failure) {
		return failure.Code
	}
	return ""
}

func leadership(fake *gavelfake.Fake) {
	g := fake.Gavel
	fmt.Println("new", g.IsLeader(), g.Holder().IsSelf)
	first := fake.Lead()
	fmt.Println("lead", g.IsLeader(), g.Holder().IsSelf, g.Token() == first)
	fake.Follow()
	fmt.Println("follow", g.IsLeader())
	fmt.Println("again", fake.Lead() > first)
	changes := make(chan bool, 100)
	g.OnChange(background, func(leader bool, _ uint64) { changes <- leader })
	fake.Follow()
	fake.Lead()
	fake.Lead()
	fake.Follow()
	next := func() int { return map[bool]int{true: 1}[<-changes] }
	fmt.Println("changes", next(), next(), next(), next(), next(), next())

	tokens, contexts, ended := make(chan uint64), make(chan context.Context), make(chan error)
	go func() {
		runs := 0
		ended <- g.Run(background, func(ctx context.Context, token uint64) error {
			tokens <- token
			if runs++; runs == 1 {
				contexts <- ctx
				<-ctx.Done()
			}
			return nil
		})
	}()
	token := fake.Lead()
	fmt.Println("run", g.IsLeader(), <-tokens == token)
	ctx := <-contexts
	fake.Follow()
	fmt.Println("cancelled", ctx.Err() != nil, g.IsLeader())
	token = fake.Lead()
	fmt.Println("rerun", <-tokens == token && <-ended == nil)
	g.Attach(func(token uint64) { tokens <- token })
	before := g.IsLeader()
	fake.Follow()
	fmt.Println("revoked", before, <-tokens == token)
	g.Detach()
}

func jobs(fake *gavelfake.Fake) {
	var tokens []uint64
	job := func(name string) bool {
		ran, _ := fake.Job(name, time.Hour, func(token uint64) error {
			tokens = append(tokens, token)
			return nil
		})
		return ran
	}
	first, second := job("a"), job("a")
	fmt.Println("job", first, second, tokens[1] > tokens[0])
	fake.SkipJob("a")
	fmt.Println("skip", job("b"), job("a"), job("a"))
	ran, _ := fake.Gavel.Job("a", time.Hour, func(uint64) error { return nil }, gavel.JobOptions{Retries: 3})
	fmt.Println("retries", ran)
	for call := 0; call < 2; call++ {
		fake.JobDue(background, "a", time.Hour, "any time", func(_ uint64, due string) error {
			fmt.Println("due", due)
			return nil
		})
		fake.SetDue("2027-01-08T01:00:00.000Z")
	}
}

func locks(fake *gavelfake.Fake) {
	g, nothing := fake.Gavel, func(*gavel.Lock) {}
	token := func(wait time.Duration) (token uint64) {
		locked(g, wait, 1, func(lock *gavel.Lock) { token = lock.Token })
		return token
	}
	fmt.Println("lock", token(gavel.NoWait) < token(gavel.NoWait))
	fake.HoldLock(name)
	waiting := make(chan uint64)
	go func() { waiting <- token(0) }()
	fmt.Println("held", locked(g, gavel.NoWait, 1, nothing), locked(g, 50*time.Millisecond, 1, nothing))
	fake.FreeLock(name)
	fmt.Println("freed", <-waiting > 0)

	var nest func(lock *gavel.Lock)
	nest = func(lock *gavel.Lock) {
		fmt.Print(lock.Slot, " ")
		fmt.Print(locked(g, gavel.NoWait, 2, nest))
	}
	fmt.Print("slots ")
	fmt.Println(locked(g, gavel.NoWait, 2, nest))
	locked(g, gavel.NoWait, 2, func(*gavel.Lock) { fmt.Println("other", locked(g, gavel.NoWait, 3, nothing)) })
	var err error
	code := locked(g, gavel.NoWait, 1, func(lock *gavel.Lock) {
		fake.LoseLock(name)
		_, err = lock.Require()
	})
	fmt.Println("lost", errors.Is(err, gavel.ErrLockLost), code)
	fmt.Println("relock", token(gavel.NoWait) > 0)
}

func real(g *gavel.Gavel) {
	fmt.Println("is_leader", g.IsLeader())
	fmt.Println("problem", g.Problem().Reason, g.Problem().Text)
	fmt.Println("run", g.Run(background, nil))
	if _, err := g.Job("a", time.Hour, nil); errors.Is(err, gavel.ErrUndecided) {
		fmt.Println("job", err)
	}
	err := g.Lock(background, name, nil)
	fmt.Println("lock", err.(*gavel.LockError).Code, err)
}

func main() {
	if os.Args[1] == "real" {
		real(gavel.New(gavel.Options{}))
		return
	}
	fake := gavelfake.New()
	leadership(fake)
	jobs(fake)
	locks(fake)
}
