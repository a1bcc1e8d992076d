# Simulates named locks. To run it by hand: build/release/tests/sim/locks/locks --seeds 1 1000000
add_executable(locks locks_caller.c locks_checks.c locks_crowd.c locks_faults.c locks_host.c locks_kv.c
    locks_search.c locks_server.c locks_sim.c locks_store.c ../clocks.c ../placements/placements.c ../queue.c ../trap.c)
target_link_libraries(locks PRIVATE gavel_session gavel_store_kv)
target_include_directories(locks PRIVATE ${CMAKE_CURRENT_SOURCE_DIR}/..)
set_target_properties(locks PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_CURRENT_BINARY_DIR})

# A schedule on store/kv costs about 10 plain ones, and a crowd about 150. The long tests together
# are a tenth of the million in tests/README.md.
function(locks_test name seeds sanitized_seeds long_seeds)
    if(GAVEL_SANITIZE)
        set(seeds ${sanitized_seeds})
    else()
        add_test(NAME ${name}.long COMMAND locks --seeds 1 ${long_seeds} ${ARGN})
        set_tests_properties(${name}.long PROPERTIES LABELS "sim;long" TIMEOUT 7200)
    endif()
    add_test(NAME ${name} COMMAND locks --seeds 1 ${seeds} ${ARGN})
    set_tests_properties(${name} PROPERTIES LABELS sim TIMEOUT 300)
endfunction()

locks_test(sim.locks 7500 400 95000)
locks_test(sim.locks.kv 350 25 4900 --kv)
locks_test(sim.locks.crowd 14 3 105 --crowd)
