"""Mistakes that score_nodes.py plants in locks and jobs on Redlock: name, file, old text, new text."""

RECORD = 'sidecar/jobs/record.c'
RUNS = 'sidecar/jobs/runs.c'
CELLS_LUA = 'sidecar/store/redis/lua/cells.lua'
TABLE_LUA = 'sidecar/store/redis/lua/table.lua'
VOTES_LUA = 'sidecar/store/redis/lua/votes.lua'
CLAIMS = 'sidecar/store/redlock/locks/session_state.c'
FAN = 'sidecar/store/redlock/fanout.c'
MERGE = 'sidecar/store/redlock/locks/merge.c'
READING = 'sidecar/store/redlock/jobs/caspaxos_read.c'
REGISTERS = 'sidecar/store/redlock/jobs/caspaxos.c'
TURNOUT = 'sidecar/store/redlock/locks/lock_quorum.c'
VOTERS = 'sidecar/store/redlock/locks/replication.c'
VOTES = 'sidecar/store/redlock/locks/lock_txn.c'

CHANGES: list[tuple[str, str, str, str]] = [
    # the vote
    ('half-is-a-majority', FAN, 'popcount(set) > task', 'popcount(set) >= task'),
    ('one-grant-wins', TURNOUT, 'fanout_is_majority(task, granting)', 'granting != 0'),
    ('one-node-renews', VOTES, 'bool has_time = vote',
     'if (quorum->made_it != 0 && vote->step->change_count == 0) { answer(vote, quorum, LOCK_STEP_DONE); return; }'
     'bool has_time = vote'),
    ('lease-from-the-reply', VOTES, '    replication_end_step(vote->replication, vote->round);',
     'replication_end_step(vote->replication, vote->round); fanout_count_from_now(&vote->task);'),
    ('slots-may-differ', VOTES_LUA, 'elseif other then', 'elseif false then'),
    # restarts
    ('restart-unnoticed', TABLE_LUA, "(state.server ~= '' and state.server ~= server)", 'false'),
    ('cursor-outlives-server', TABLE_LUA, "put(field, beat .. ' 0 0')", ''),
    ('any-epoch', TABLE_LUA, 'local in_epoch = ARGV[2] == epoch', 'local in_epoch = true'),
    ('closed-node-votes', TURNOUT, 'if (reply->open || step->even_if_closed)', 'if (true)'),
    ('open-by-the-reply', TURNOUT, 'if (reply->open || step', 'if (reply->result.open || step'),
    ('opens-early', VOTERS, 'voter->seen_ns + CLOSED_NS;', 'voter->seen_ns + CLOSED_NS / 4;'),
    ('hidden-node-votes', TURNOUT, 'even_if_closed ? 0 : task->hidden', 'even_if_closed ? 0 : 0'),
    # every node gets all claims
    ('stale-request-counts', VOTES_LUA, 'elseif beat >= tonumber(ARGV[4]) then', 'elseif false then'),
    ('gap-unnoticed', VOTES_LUA, 'beat < tonumber(ARGV[5])', 'false'),
    ('restores-only-changes', CLAIMS, 'restores ? 2 : 1', 'restores ? 1 : 1'),
    ('restore-keeps-old-claims', VOTES_LUA, "elseif has('r') or has_gap then", 'elseif false then'),
    ('outcome-not-told', VOTERS, '    claim->asked = nullptr;\n',
     'claim->asked = nullptr; if (claim->wish.keep != 0) { list_remove(&replication->claims.unsettled, &claim->link);'
     'list_append(&replication->claims.settled, &claim->link); claim->settled = true; }'),
    ('keep-not-placed', VOTES_LUA, 'if not lock.own[position - 1] then', 'if false then'),
    ('keep-displaces', VOTES_LUA, '      add_holder(lock, position - 1, slots)',
     'if slots == 1 then lock.holders = {} end add_holder(lock, position - 1, slots)'),
    ('keep-with-old-slots', VOTES_LUA, 'slots == #keep and ', ''),
    # dead sessions
    ('older-beat-is-news', MERGE, 'table->merged = true;', ''),
    ('removes-without-proof', VOTES, ' || session->beat > removal->beat', ''),
    ('any-node-is-a-witness', TURNOUT, 'watched_ns >= lease_ms * NS_PER_MS', 'true'),
    ('survey-has-any-beat', MERGE, 'max_u64(merged->beat, session->beat)', 'session->beat'),
    ('removed-session-returns', VOTERS, 'voter->had_session ? 1 : 0', '0'),
    # other lists
    ('far-list-unnoticed', VOTES_LUA, 'return apart > 1', 'return false'),
    ('single-server-unnoticed', VOTES_LUA, "has_plain_session(plain[2] or '') or ", ''),
    ('strangers-cost-the-lease', VOTES, '&& step->holds &&', '&& false &&'),
    # tokens
    ('token-not-stored', TURNOUT, 'return fanout_is_majority(task, storing);', 'return true;'),
    ('counter-stands-still', VOTES_LUA, 'token + 1, true', 'token, true'),
    ('release-without-floor', VOTES_LUA, 'if tonumber(ARGV[7]) > token then',
     "if tonumber(ARGV[7]) > token and ARGV[11] ~= '1 0 0 ' and not has('r') then"),
    ('floor-without-clock', VOTERS, '(uint64_t)fanout_clock_us(fanout) / LOCK_TICK_US', '0'),
    ('floor-by-own-clock', VOTERS, '(uint64_t)fanout_clock_us(fanout)', 'replication->pattern.attempt'),
    ('fastest-clock-counts', FAN, 'sorted[(count - 1) / 2]', 'sorted[count - 1]'),
    # order and progress
    ('waiters-by-arrival', VOTES_LUA, 'ticket and place_of(lock, ticket) or #lock.waiters', '#lock.waiters'),
    ('old-ticket', VOTERS, 'waits && claim->joins &&', 'false &&'),
    ('served-keeps-old-ticket', VOTERS, 'wish->ticket = token;', 'claim->joins = false;'),
    ('split-is-busy', VOTES, 'bool split = is_split(', 'bool split = will_wait(claim) && is_split('),
    ('split-without-ticket', VOTES, 'replication_join_waiters(claim);\n            repeat =', 'repeat ='),
    ('busy-at-the-majority', VOTES, 'will_wait(claim) && count.strays == 0', 'count.strays == 0'),
    ('leftover-is-busy', TURNOUT, 'min_size(count.ahead, result->ahead)', 'result->ahead'),
    ('turn-lost', VOTERS, 'claim->woken |= 1U << node;', ''),
    # faults that last
    ('stuck-waiter-stays', VOTERS, 'claim->stands_aside = true;', ''),
    ('stuck-waiter-leaves-all', CLAIMS, ' && (claim->in_vain >> request->node & 1) != 0', ''),
    ('silent-waiter-stays', VOTES_LUA, 'now_ms - stamp > tonumber(lease)', 'false'),
    ('any-waiter-is-silent', VOTES_LUA, 'now_ms - stamp > tonumber(lease)', 'true'),
    ('other-slot-is-busy', VOTES, 'vote->redraws < REDRAWS_MAX', 'false'),
    ('redraws-cost-the-lease', VOTES, 'rounds += vote->redraws;', ''),
    ('vote-awaits-slow-node', VOTES, 'spared = task->slow;', ''),
    ('slow-node-never-surveyed', VOTES, 'step->survey && has_other_sessions(vote, node, voting)', 'false'),
    ('slow-vote-never-decides', VOTES, '(is_open && !asks_again)', 'false'),
    ('slow-node-never-stands-in', VOTES, '!needs_slow_nodes(vote, quorum.voting)',
     '(!is_majority(vote, quorum.voting) || !needs_slow_nodes(vote, quorum.voting))'),
    ('read-awaits-slow-node', REGISTERS, 'spared = task->slow;', ''),
    ('slow-node-misses-claims', REGISTERS, ' || plan->record->replace', ''),
    ('slow-node-never-repaired', REGISTERS, 'work->batch->is_extra && ', ''),
    ('slow-node-never-needed', REGISTERS, '!seen.sure || !fanout_is_majority(&work->task, seen.agreeing)', 'false'),
    ('full-node-knows', READING, 'seen->knowing & seen->writable', 'seen->knowing'),
    ('writable-nodes-know', READING, 'seen->knowing & seen->writable', 'seen->writable'),
    ('full-majority-knows-nothing', READING, 'if (fanout_is_majority(seen->task, seen->writable))', 'if (true)'),
    # records
    ('lost-run-stays-lost', READING, 'if (lost != nullptr)', 'if (false)'),
    ('supersedes-without-a-loss', READING, 'rules->is_sure(seen->best.text, FANOUT_SERVER)', 'false'),
    ('higher-token-supersedes', RECORD, 'return (is_later || has_used_repeats) &&', 'return'),
    ('failed-claim-supersedes', RECORD, ' && found.state != JOB_RUNNING', ''),
    ('found-run-has-no-mark', READING, 'lost;\n        *doubtful = true;', 'lost;'),
    ('any-cell-knows', READING, 'cell->incarnation == reply->incarnation', 'cell->accepted != 0'),
    ('flush-unnoticed', FAN, '2 * (uint32_t)reply->token', '0'),
    ('no-loss-mark', READING, '*doubtful = !seen->sure;', '*doubtful = false;'),
    ('answers-without-agreement', REGISTERS, '&& fanout_is_majority(&work->task, seen.agreeing)', ''),
    ('no-promise', REGISTERS, '    if (phase == PHASE_PROMISE) {', 'if (false) {'),
    ('swap-without-compare', CELLS_LUA, " or expected ~= (cell or '')", ''),
    ('empty-node-votes', REGISTERS, 'plan->counting = seen.counting;', 'plan->counting = seen.readable;'),
    ('empty-node-chooses', READING, 'FANOUT_EACH (node, seen->counting)', 'FANOUT_EACH (node, seen->readable)'),
    ('restarted-node-votes', REGISTERS, 'if (same && reply', 'if ((same || !plan->rereads) && reply'),
    ('ballot-without-clock', REGISTERS, '(uint64_t)fanout_clock_us(fanout)', '0'),
    ('ballot-only-by-clock', REGISTERS, '(seen.promised >> RANDOM_BITS) + 1', '0'),
    ('no-repair', REGISTERS, '(seen->writable & ~seen->knowing) == 0 ?', 'true ?'),
    ('read-ends-at-the-majority', REGISTERS, 'work->batch->patience_ns, spared', '0, spared'),
    ('hidden-node-knows', READING, 'return task->answered & ~task->hidden', 'return task->answered'),
    ('sweeps-early', REGISTERS, ' || seen->writable != fanout_all(work->task.fanout)', ''),
    ('plain-record-ignored', READING, 'plain != nullptr &&', 'false &&'),
    ('run-wipes-out-loss-mark', RUNS, 'record.mark = job->stored->mark;', ''),
]
