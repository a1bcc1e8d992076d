# The rules for an election are pure, so that the simulator can drive them.
add_library(gavel_cas_lease STATIC cas_lease.c)
target_link_libraries(gavel_cas_lease PUBLIC gavel_flags)

# A store on a server with conditional writes. It knows no protocol.
add_library(gavel_store_kv STATIC
    cas_text.c elections.c items.c lock_reservations.c lock_backoff.c
    lock_plan.c lock_wakeups.c locks.c records.c store.c)
target_link_libraries(gavel_store_kv PUBLIC gavel_cas_lease gavel_store_common)

add_library(gavel_store_kv_rest STATIC rest.c)
target_link_libraries(gavel_store_kv_rest PUBLIC gavel_store_kv)
