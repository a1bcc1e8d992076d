include(${CMAKE_SOURCE_DIR}/tests/kit/pytest.cmake)

gavel_pytest(unit.kit.history kit/test_history.py)
gavel_pytest(unit.kit.plan kit/test_plan.py)
gavel_pytest(unit.kit.try_twice kit/test_try_twice.py)
gavel_pytest(unit.bench.figures bench/test_figures.py)
set_tests_properties(unit.kit.history unit.kit.plan unit.bench.figures PROPERTIES LABELS unit TIMEOUT 60)
set_tests_properties(unit.kit.try_twice PROPERTIES LABELS unit TIMEOUT 180)

# gavel_e2e(GROUP SECONDS FILES... [TIMED] [HEAVY]): tests the programs of this build. TIMED tests
# assert time bounds. In builds where these count, they get a label, and tests/run.sh --long runs
# them while the machine is quiet. HEAVY tests start many server processes at once.
function(gavel_e2e group seconds)
    cmake_parse_arguments(PARSE_ARGV 2 arg "TIMED;HEAVY" "" "")
    set(name e2e.${group}.${gavel_build_name})
    set(labels e2e ${gavel_build_name})
    if(arg_TIMED AND gavel_timing)
        list(APPEND labels timed)
    endif()
    gavel_pytest(${name} ${arg_UNPARSED_ARGUMENTS})
    math(EXPR limit "${seconds} * 85 / 100") # see tests/conftest.py
    set_property(TEST ${name} APPEND PROPERTY ENVIRONMENT GAVEL_TIME_LIMIT=${limit})
    set_tests_properties(${name} PROPERTIES LABELS "${labels}" TIMEOUT ${seconds} COST ${seconds})
    if(arg_HEAVY)
        set_tests_properties(${name} PROPERTIES PROCESSORS 2)
    endif()
endfunction()

# gavel_e2e_parts(GROUP SECONDS FILE [PART CASES]...): splits a TIMED file that takes long with
# GAVEL_LONG, so that a stopped or failed run loses less. CASES is for pytest's -k. A case belongs
# to the first part that it matches, or else to GROUP itself.
function(gavel_e2e_parts group seconds file)
    set(parts ${ARGN})
    set(rest "test_") # matches every case
    while(parts)
        list(POP_FRONT parts part cases)
        gavel_e2e(${group}.${part} ${seconds} ${file} -k "${rest} and (${cases})" TIMED)
        string(APPEND rest " and not (${cases})")
    endwhile()
    gavel_e2e(${group} ${seconds} ${file} -k "${rest}" TIMED)
endfunction()

# These assert the same in every build.
if(GAVEL_REPEAT_TESTS)
    gavel_e2e(kit 60 kit/test_servers.py kit/test_fake_redis.py kit/test_sampler.py)
    gavel_e2e(redis.delayed 300 e2e/test_redis_delayed.py)
    gavel_e2e(redis.shared 120 e2e/test_redis_shared.py)
    gavel_e2e(http 120 e2e/test_http.py)
    gavel_e2e(locks.alone 240 e2e/test_no_election.py e2e/test_lock_listing.py)
    gavel_e2e(locks.http 240 e2e/test_http_locks.py)
    gavel_e2e(health 120 e2e/test_health.py)
    gavel_e2e(hostile 300 e2e/test_hostile.py)
    gavel_e2e(config 180 e2e/test_config.py)
    gavel_e2e(cli 120 e2e/test_cli.py)
    gavel_e2e(label 600 e2e/test_label.py)
    gavel_e2e(watch 180 e2e/test_watch.py)
    gavel_e2e(process 180 e2e/test_process.py)
    gavel_e2e(jobs.status 120 e2e/test_jobs_status.py)
endif()
# With GAVEL_LONG it runs 200 rounds instead of 12, which needs this timeout.
gavel_e2e(redis.rounds 2400 e2e/test_redis_rounds.py TIMED)
gavel_e2e(redis.handover 180 e2e/test_redis_handover.py TIMED)
gavel_e2e(redis.outage 180 e2e/test_redis_outage.py TIMED)
# These check order, tokens and state, not times. One build is enough, the one with sanitizers.
if(NOT gavel_timing)
    gavel_e2e(redis.masters 120 e2e/test_redis_masters.py)
    gavel_e2e(redis.clock 180 e2e/test_redis_clock.py)
    gavel_e2e(redis.late 120 e2e/test_redis_late.py)
    gavel_e2e(redis.keys 120 e2e/test_redis_keys.py)
    gavel_e2e(redis.replies 120 e2e/test_redis_replies.py)
    gavel_e2e(redis.kept 120 e2e/test_redis_kept.py)
    gavel_e2e(redis.wait_replicas 120 e2e/test_redis_wait_replicas.py)
endif()
gavel_e2e(local 180 e2e/test_local.py TIMED)
if(GAVEL_REPEAT_TESTS)
    gavel_e2e(store_file 240 e2e/test_store_file.py)
else()
    gavel_e2e(store_file 240 e2e/test_store_file.py -k postgres_url_changes_while_connecting) # it has a time bound
endif()
if(NOT GAVEL_REPEAT_TESTS)
    gavel_e2e(jobs 300 e2e/test_jobs.py -k whoever_leads TIMED)
elseif(gavel_timing)
    gavel_e2e_parts(jobs 3600 e2e/test_jobs.py
        half_hour half_an_hour
        races.consensus "same_millisecond and (etcd or kubernetes)"
        races same_millisecond)
else()
    gavel_e2e(jobs 3600 e2e/test_jobs.py -k "not half_an_hour")
endif()
if(gavel_timing)
    gavel_e2e(url_secrets 900 e2e/test_url_secrets.py)
endif()
if(gavel_timing)
    gavel_e2e(exhausted 120 e2e/test_exhausted.py)
endif()
# PostgreSQL tests run in one build each. Those with time bounds run where these count, and some of
# them also with sanitizers.
if(gavel_timing)
    set(handovers "takeover_after or restart or shutdown or frozen or silent")
    gavel_e2e(postgres.handovers 300 e2e/test_postgres.py -k "${handovers}" TIMED)
    gavel_e2e(postgres.sessions 900 e2e/test_postgres.py -k "not (${handovers})" TIMED)
    gavel_e2e(postgres.links 300 e2e/test_postgres_links.py TIMED)
else()
    # Lost sessions, with sanitizers.
    gavel_e2e(postgres.losses 300 e2e/test_postgres.py e2e/test_postgres_links.py
        -k "terminated_session or frozen_sidecar or frozen_backend or withheld or lost_reply or taken_twice or without_a_second or missing_clean_mark" HEAVY)
    gavel_e2e(postgres.names 240 e2e/test_postgres_names.py HEAVY)
    gavel_e2e(postgres.poolers 300 e2e/test_postgres_poolers.py HEAVY)
    gavel_e2e(postgres.standby 300 e2e/test_postgres_standby.py HEAVY)
    gavel_e2e(postgres.tls 180 e2e/test_postgres_tls.py)
    gavel_e2e(postgres.servers 180 e2e/test_postgres_servers.py)
    gavel_e2e(postgres.managed 180 e2e/test_postgres_managed.py HEAVY)
endif()
# etcd and Kubernetes, in one build each. GAVEL_LONG adds a real API server, which needs these timeouts.
if(gavel_timing)
    gavel_e2e(consensus 900 e2e/test_consensus.py e2e/test_kubernetes_client_go.py TIMED)
    gavel_e2e(consensus_locks 1200 e2e/test_consensus_locks.py TIMED)
else()
    gavel_e2e(etcd 240 e2e/test_etcd.py)
    gavel_e2e(kubernetes 600 e2e/test_kubernetes.py)
    gavel_e2e(kubernetes.faults 240 e2e/test_kubernetes_faults.py)
    gavel_e2e(brief 600 e2e/test_brief.py)
    gavel_e2e(cron 600 e2e/test_cron.py)
    gavel_e2e(member_records 300 e2e/test_member_records.py)
    gavel_e2e(locks_stores 1200 e2e/test_locks_stores.py)
endif()
# Redlock tests run in one build each.
if(gavel_timing)
    # 200 rounds instead of 4 with GAVEL_LONG.
    gavel_e2e(redlock.rounds 2400 e2e/test_redlock_rounds.py TIMED)
    gavel_e2e(redlock.nodes 300 e2e/test_redlock.py TIMED)
else()
    gavel_e2e(redlock.amnesia 300 e2e/test_redlock_amnesia.py)
endif()
# Faults of Redis and the network, each in one build only.
if(gavel_timing)
    gavel_e2e(redis.network 180 e2e/test_redis_network.py TIMED)
    gavel_e2e(redis.many 180 e2e/test_redis_many.py TIMED)
    gavel_e2e(redis.names 120 e2e/test_redis_names.py TIMED)
    gavel_e2e(redis.sentinel 180 e2e/test_redis_sentinel.py TIMED)
else()
    gavel_e2e(redis.errors 180 e2e/test_redis_errors.py)
    gavel_e2e(redis.servers 180 e2e/test_redis_servers.py)
    gavel_e2e(redis.access 180 e2e/test_redis_access.py)
    gavel_e2e(redis.hostile 180 e2e/test_redis_hostile.py)
    gavel_e2e(redis.tls 180 e2e/test_redis_tls.py e2e/test_redis_login.py)
endif()
# These run in both builds, with few rounds under sanitizers and many where time bounds count (100
# and 200 with GAVEL_LONG).
gavel_e2e(long_poll 240 e2e/test_long_poll.py TIMED)
gavel_e2e(app 600 e2e/test_app.py TIMED)
gavel_e2e(exec 2400 e2e/test_exec.py TIMED)
if(NOT gavel_timing)
    gavel_e2e(page 180 e2e/test_page.py)
    gavel_e2e(exec.guard 180 e2e/test_exec_guard.py)
    gavel_e2e(private 900 e2e/test_private.py TIMED)
endif()
if(gavel_timing)
    # 50 restarts instead of 5 with GAVEL_LONG.
    gavel_e2e(restarts 600 e2e/test_restarts.py)
    gavel_e2e(footprint 120 e2e/test_footprint.py TIMED)
    gavel_e2e(pauses 120 e2e/test_pauses.py -k "not reload" TIMED)
    # A second thread computes here, and the bound of 5 ms holds only if it has a processor.
    gavel_e2e(pauses.reload 120 e2e/test_pauses.py -k reload TIMED)
    set_tests_properties(e2e.pauses.reload.${gavel_build_name} PROPERTIES RUN_SERIAL ON)
    gavel_e2e(readme 1200 e2e/test_readme.py)
    gavel_e2e(recipes 900 e2e/test_recipes.py)
    if(GAVEL_REPEAT_TESTS)
        gavel_e2e_parts(members.stores 1800 e2e/test_members_stores.py
            transfers.redis "transfer and (redis or redlock or sentinel or cluster)"
            transfers transfer
            priorities priority)
    else()
        gavel_e2e(members.stores 3600 e2e/test_members_stores.py TIMED)
    endif()
    gavel_e2e(slow_store 900 e2e/test_slow_store.py TIMED)
    gavel_e2e(rolling_update 600 e2e/test_rolling_update.py) # needs GAVEL_OLD_BIN
endif()
