/*
 * A model of Redlock with tokens: 3 masters and 2 candidates in discrete time. Spin searches it
 * exhaustively for two leaders, or for tokens that do not increase. redlock_spin.sh also leaves out
 * one clause at a time (-DNO_...), which must lead to an error.
 *
 * Nodes lose all data or a single key, and replies are lost. Candidates may pause, lose nodes,
 * release and come back at any time. A lease is good for TTL ticks after the request was sent, and
 * W is TTL. A tick may come between any two actions.
 */
#ifndef TTL
#define TTL 2
#endif
#define W TTL
#define NODES 3
#define MAJORITY 2
#ifndef FAULTS
#define FAULTS 2 /* how often nodes lose all data or a key */
#endif
#ifndef LOSSES
#define LOSSES 1 /* how many replies are lost */
#endif
#ifdef TOKEN_MAX /* checks tokens up to this one */
#define MORE(n) (recorded[n] < TOKEN_MAX)
#define MINT(n) recorded[n]++
#define CHECK(token) assert(token > last_token)
#else
#define MORE(n) true
#define MINT(n) skip
#define CHECK(token) skip
#endif

#define FREE 0
#define DEAD 3 /* held by an ended grant of a candidate */

/* A master. */
byte holder[NODES];   /* FREE, candidate 1 or 2, DEAD */
byte expires[NODES];  /* ticks until the key expires */
byte ends[NODES];     /* ticks until the recorded end of its last lease */
bool records[NODES];  /* there is a record of a last lease */
byte recorded[NODES]; /* last token on record */

/* A candidate's grant, by node. */
typedef grant_t {
    byte left[NODES]; /* remaining ticks of the lease */
    byte wait[NODES]; /* ticks until the node counts */
    byte token[NODES];
    bool leads;
    byte until; /* remaining ticks as leader, by a majority of leases */
    byte published;
}
grant_t grant[3]; /* 1 and 2 */

byte faults = FAULTS;
byte losses = LOSSES;
byte last_token = 0;

#define COUNTS(c, n) (grant[c].left[n] > 0 && grant[c].wait[n] == 0)
#define COUNTING(c) (COUNTS(c, 0) + COUNTS(c, 1) + COUNTS(c, 2))
#define HAS_TOKEN(c, n) (COUNTS(c, n) && grant[c].token[n] >= best)
#define LEADS(c) (grant[c].leads && grant[c].until > 0)

/* The second longest of the three leases, counting only nodes that count. */
#define OF(c, n) (COUNTS(c, n) -> grant[c].left[n] : 0)
inline look_until(c) {
    x = OF(c, 0); y = OF(c, 1); z = OF(c, 2);
    x = (x > y -> (y > z -> y : (x > z -> z : x)) : (x > z -> x : (y > z -> z : y)));
    grant[c].until = (x > grant[c].until -> x : grant[c].until);
    x = 0; y = 0; z = 0
}

inline forget_grant(c) {
    for (i : 0 .. NODES - 1) {
        if
        :: holder[i] == c -> holder[i] = DEAD
        :: else
        fi
        grant[c].left[i] = 0;
        grant[c].wait[i] = 0;
        grant[c].token[i] = 0
    }
    grant[c].leads = false;
    grant[c].until = 0;
    grant[c].published = 0
}

/* The reply arrives or is lost. */
inline lose_or(lost) {
    if
    :: lost = false
    :: losses > 0 -> losses--; lost = true
    fi
}

/* Takes the lock on a node. A leader restores a missing key in the same way. */
inline acquire(c, n) {
    bool proved = records[n] && ends[n] == 0;
#ifdef NO_WAIT
    proved = true;
#endif
    grant[c].left[n] = 0; /* an earlier lease there is over */
    grant[c].wait[n] = 0;
    holder[n] = c;
    expires[n] = TTL;
    ends[n] = W;
    records[n] = true;
    MINT(n);
    lose_or(lost);
    if
    :: lost
    :: else ->
        grant[c].left[n] = TTL;
        grant[c].wait[n] = (proved -> 0 : W);
        grant[c].token[n] = recorded[n]
    fi
}

/* Renews the lock on a node, and writes a leader's token there. If the candidate did not know about
 * this lease, or it had expired, it is a new grant. */
inline renew(c, n) {
    expires[n] = TTL;
    ends[n] = TTL;
    records[n] = true;
#ifndef NO_WRITE_BACK
    recorded[n] = (grant[c].published > recorded[n] -> grant[c].published : recorded[n]);
#endif
    lose_or(lost);
    if
    :: lost
    :: else ->
        if
        :: grant[c].left[n] == 0 -> grant[c].wait[n] = W
        :: else
        fi
        grant[c].left[n] = TTL;
        grant[c].token[n] = recorded[n]
    fi
}

/* Once a majority counts, writes its greatest token back to a majority, then leads. */
inline lead(c) {
    best = 0;
    for (i : 0 .. NODES - 1) {
        best = (COUNTS(c, i) && grant[c].token[i] > best -> grant[c].token[i] : best)
    }
#ifndef NO_WRITE_BACK
    for (i : 0 .. NODES - 1) {
        if
        :: COUNTS(c, i) && holder[i] == c ->
            recorded[i] = (best > recorded[i] -> best : recorded[i]);
            grant[c].token[i] = recorded[i]
        :: true /* unreachable */
        fi
    }
    if
    :: HAS_TOKEN(c, 0) + HAS_TOKEN(c, 1) + HAS_TOKEN(c, 2) >= MAJORITY ->
#else
    if
    :: true ->
#endif
        grant[c].leads = true;
        grant[c].until = 0;
        look_until(c);
        grant[c].published = best;
        assert(!LEADS(3 - c));
        CHECK(best);
        last_token = best
    :: else
    fi
}

/* Releases the lock. Nodes where the grant counted get the clean mark. */
inline release(c) {
    for (i : 0 .. NODES - 1) {
        if
        :: holder[i] == c ->
            ends[i] = (COUNTS(c, i) -> 0 : ends[i]);
            holder[i] = FREE;
            expires[i] = 0
        :: true
        fi
    }
    forget_grant(c)
}

proctype candidate(byte c) {
    byte n, i, best, x, y, z;
    bool lost;
end:
    do
    :: atomic {
        select(n : 0 .. 2);
        if
        :: holder[n] == FREE && MORE(n) -> acquire(c, n)
        :: holder[n] == c -> renew(c, n)
        fi;
        if
        :: grant[c].leads -> look_until(c)
        :: else
        fi;
        n = 0; lost = false
    }
    :: atomic { COUNTING(c) >= MAJORITY && !grant[c].leads -> lead(c); best = 0; i = 0 }
    :: atomic { true -> release(c); i = 0 }
    od
}

proctype world() {
    byte n, i, c;
end:
    do
    :: atomic { /* a tick */
        for (n : 0 .. NODES - 1) {
            expires[n] = (expires[n] > 0 -> expires[n] - 1 : 0);
            ends[n] = (ends[n] > 0 -> ends[n] - 1 : 0);
            holder[n] = (expires[n] == 0 -> FREE : holder[n]);
            for (c : 1 .. 2) {
                grant[c].left[n] = (grant[c].left[n] > 0 -> grant[c].left[n] - 1 : 0);
                grant[c].wait[n] = (grant[c].wait[n] > 0 -> grant[c].wait[n] - 1 : 0)
            }
        }
        for (c : 1 .. 2) {
            grant[c].until = (grant[c].until > 0 -> grant[c].until - 1 : 0);
            if
            :: grant[c].leads && grant[c].until == 0 -> forget_grant(c) /* over for good */
            :: else
            fi
        }
        n = 0; c = 0; i = 0
    }
    :: atomic { /* a node restarts empty */
        faults > 0 -> faults--;
        select(n : 0 .. 2);
        holder[n] = FREE; expires[n] = 0; ends[n] = 0; records[n] = false;
        n = 0
    }
    :: atomic { /* somebody deletes a key */
        faults > 0 -> faults--;
        select(n : 0 .. 2);
        holder[n] = FREE; expires[n] = 0;
        n = 0
    }
    od
}

init {
    atomic {
        byte n;
        for (n : 0 .. NODES - 1) {
#ifdef TOKEN_MAX
            recorded[n] = n; /* different from the start */
#endif
            records[n] = true /* with a clean end */
        }
        n = 0;
        run candidate(1);
        run candidate(2);
        run world()
    }
}
