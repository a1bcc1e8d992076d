"""Mistakes that score.py plants in scheduled jobs."""

CHANGES: list[tuple[str, ...]] = [
    # scheduled jobs: the rule
    ('job-earlier-is-due', 'claim.c', '2 * (call->at_ms - record->due_ms) < call->period_ms;',
     'llabs(2 * (call->at_ms - record->due_ms)) < call->period_ms;'),
    ('job-due-too-long', 'claim.c', '2 * (call->at_ms - record->due_ms) < call->period_ms;',
     '4 * (call->at_ms - record->due_ms) < call->period_ms;'),
    ('job-now-is-due', 'claim.c', 'record.due_ms = memory->newest.due_ms;', ''),
    ('job-half-a-lease', 'claim.c', 'memory->still_since_ns + newest->lease_ms * NS_PER_MS;',
     'memory->still_since_ns + newest->lease_ms * NS_PER_MS / 2;'),
    ('job-never-vanishes', 'claim.c', 'memory->still_since_ns + newest->lease_ms * NS_PER_MS;',
     'memory->still_since_ns + newest->lease_ms * NS_PER_MS * 100;'),
    ('job-silence-proves', 'claim.c', '} else if (memory->unanswered || job_is_newer(newest, stored)) {',
     '} else if (job_is_newer(newest, stored)) {'),
    ('job-no-doubt', 'claim.c', 'return JOB_WAIT_NEWER;', ''),
    ('job-doubt-forgotten', 'claim.c', 'key != memory->doubt_key || memory->unanswered', 'memory->unanswered'),
    ('job-lost-is-sure', 'claim.c', 'stored->mark != 0 && stored->mark == server_mark', 'true'),
    ('job-nothing-restored', 'claim.c', 'return job_is_newer(record, stored);',
     'return !memory->known && stored == NULL;'),
    ('job-loss-unmarked', 'claim.c', 'hash = fnv32(hash, &now_ns, sizeof now_ns);', 'hash = 1;'),
    ('job-void-by-call', 'claim.c', 'strcmp(record->id, job_void(record, token).id) == 0;', 'token != 0;'),
    # scheduled jobs: the driver
    ('job-expects-anything', 'jobs_store.c', ' || !store_record_is_same(stored, asked->expected)', ''),
    ('job-never-beats', 'runs.c', 'caller->beat_ns = job->memory.read_ns +', 'caller->beat_ns = NEVER_NS -'),
    ('job-beats-without-pause', 'runs.c', 'caller->beat_ns = job->memory.read_ns +', 'caller->beat_ns = 0 *'),
    ('job-resumes-unseen', 'runs.c', 'resume(job, caller);\n            return;',
     'caller->run = job_run_of(&job->memory.newest); start_run(job, caller); continue;'),
    ('job-runs-late', 'runs.c', 'caller->gone || is_late(job, caller) ||', 'caller->gone ||'),
    ('job-end-not-stored', 'runs.c', 'bool over = caller->phase == CALL_ENDING ||', 'bool over ='),
    ('job-claim-unconfirmed', 'runs.c', '} else if (job->record.written) {', '} else {'),
    ('job-stale-claim-counts', 'runs.c', 'yield_to_other_run(job, caller);', ''),
    ('job-overlap-ignored', 'runs.c', '(runs_here && !caller->call.overlap)', 'runs_here'),
    # brief sidecars
    ('job-brief-gives-way', 'runs.c', 'verdict == JOB_BUSY && awaits_beat(job, caller)', 'false'),
    ('job-brief-exits-at-once', 'jobs.c', 'if (owes && ', 'if (false && '),
    # many jobs and a slow store
    ('job-outage-of-one-job', 'table.c', 'job_no_answer(&job->memory);', 'if (i == 0) job_no_answer(&job->memory);'),
    ('job-hang-counts', 'table.c', 'job_held_up(&job->memory, lost_ns, clock_now().boot_ns);', ''),
    ('job-one-at-a-time', 'table.c', 'job->asked = polls || job->due_ns <= now_ns;',
     'job->asked = (polls || job->due_ns <= now_ns) && !(job->record.replace && table->exchange.writes > 0);'),
    ('job-slow-is-dead', 'table.c', 'exchange_send(', 'model.timeout_ns = model.patience_ns; exchange_send('),
]
