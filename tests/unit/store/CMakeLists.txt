gavel_unit_test(test_store test_store.c gavel_store)
gavel_unit_test(test_lock_text test_lock_text.c gavel_store_common)
gavel_unit_test(test_call test_call.c gavel_store_common)

add_library(store_local_kit STATIC local_kit.c)
target_link_libraries(store_local_kit PUBLIC gavel_store_local PkgConfig::CMOCKA)
foreach(part directory record lease durable watch)
    gavel_unit_test(test_local_${part} test_local_${part}.c store_local_kit)
endforeach()
target_link_options(test_local_directory PRIVATE -Wl,--wrap=fstatfs,--wrap=log_write)
target_link_options(test_local_durable PRIVATE
    -Wl,--wrap=fsync,--wrap=renameat,--wrap=fcntl,--wrap=futimens)
target_link_options(test_local_watch PRIVATE
    -Wl,--wrap=inotify_init1,--wrap=inotify_add_watch,--wrap=log_write)

# It waits for what must not happen: too long for those tests that run at each save.
set_tests_properties(unit.test_local_watch PROPERTIES LABELS store)

include(redis.cmake)
foreach(part candidate_count commit_stall connection failure key requests route sql)
    gavel_unit_test(test_postgres_${part} test_postgres_${part}.c gavel_store_postgres)
endforeach()
target_link_options(test_postgres_requests PRIVATE -Wl,--wrap=PQcmdStatus)
foreach(part quorum round)
    gavel_unit_test(test_${part} test_${part}.c election_driver gavel_redlock_round)
endforeach()
gavel_unit_test(test_cas_lease test_cas_lease.c election_driver gavel_cas_lease)
gavel_unit_test(test_cas_formats test_cas_formats.c gavel_store_etcd gavel_store_kubernetes)
gavel_unit_test(test_etcd_cluster test_etcd_cluster.c gavel_store_etcd)
gavel_unit_test(test_etcd_lock_keys test_etcd_lock_keys.c gavel_store_etcd kit_served)
set_tests_properties(unit.test_etcd_lock_keys PROPERTIES LABELS store) # it starts a server
gavel_unit_test(test_etcd_url test_etcd_url.c gavel_store_etcd)
