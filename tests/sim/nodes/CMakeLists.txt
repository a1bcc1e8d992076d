# Simulates locks and jobs on Redlock. To run it by hand: build/release/tests/sim/nodes/nodes --seeds 1 200000
pkg_search_module(LUA IMPORTED_TARGET lua5.1 lua-5.1)
if(NOT LUA_FOUND)
    add_test(NAME sim.nodes COMMAND sh -c "echo 'SKIPPED: Lua 5.1 is missing (liblua5.1-0-dev)'; exit 77")
    set_tests_properties(sim.nodes PROPERTIES LABELS sim SKIP_RETURN_CODE 77)
    return()
endif()

add_executable(nodes nodes_events.c nodes_faults.c nodes_jobs.c nodes_lasting.c nodes_locks.c
    nodes_network.c nodes_records.c nodes_server.c nodes_sim.c nodes_stories.c ../clocks.c ../trap.c)
target_link_libraries(nodes PRIVATE
    gavel_jobs gavel_session gavel_redlock_work gavel_store_redis PkgConfig::LUA)
target_include_directories(nodes PRIVATE ${CMAKE_CURRENT_SOURCE_DIR}/..)
target_compile_definitions(nodes PRIVATE
    NODES_FOLDER="${CMAKE_CURRENT_SOURCE_DIR}" SCRIPTS_FOLDER="${CMAKE_SOURCE_DIR}/sidecar/store/redis/lua")
set_target_properties(nodes PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_CURRENT_BINARY_DIR})

add_test(NAME sim.nodes.stories COMMAND nodes --stories ${CMAKE_CURRENT_SOURCE_DIR}/stories.txt)
if(GAVEL_SANITIZE)
    add_test(NAME sim.nodes COMMAND nodes --seeds 1 40)
else()
    add_test(NAME sim.nodes COMMAND nodes --seeds 1 400)
    # In seed 32638, the second in line for two slots is refused by every node in one round.
    add_test(NAME sim.nodes.races COMMAND nodes --races --seeds 32000 1000)
    # Here the sidecars' clocks drift, so that a served one could rejoin ahead of a waiter.
    add_test(NAME sim.nodes.drift COMMAND sh -c "\"$0\" --seeds 82356 1 && \"$0\" --seeds 94760 1" $<TARGET_FILE:nodes>)
    set_tests_properties(sim.nodes.races sim.nodes.drift PROPERTIES LABELS sim TIMEOUT 300)
    add_test(NAME sim.nodes.long COMMAND nodes --seeds 1 20000)
    add_test(NAME sim.nodes.planted COMMAND ${GAVEL_PYTHON} ${CMAKE_CURRENT_SOURCE_DIR}/../score_nodes.py)
    set_tests_properties(sim.nodes.long sim.nodes.planted PROPERTIES LABELS "sim;long" TIMEOUT 7200)
endif()
set_tests_properties(sim.nodes sim.nodes.stories PROPERTIES LABELS sim TIMEOUT 300)
