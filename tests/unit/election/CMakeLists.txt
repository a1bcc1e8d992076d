# Shared by the tests of the core: drives a candidate by hand.
add_library(election_driver STATIC driver.c)
target_link_libraries(election_driver PUBLIC gavel_election PkgConfig::CMOCKA)
target_include_directories(election_driver PUBLIC ${CMAKE_CURRENT_SOURCE_DIR})

foreach(name test_lease test_view test_states test_election_acquire
        test_election_delay test_election_wait test_election_renew test_election_clocks
        test_election_follow test_election_holder test_election_resign test_election_drain
        test_election_app test_election_intervals test_election_random)
    gavel_unit_test(${name} ${name}.c election_driver gavel_election)
endforeach()
