# The protocol is pure, so that the simulator can drive it.
add_library(gavel_cas_lock STATIC lock.c)
target_link_libraries(gavel_cas_lock PUBLIC gavel_flags)

add_library(gavel_store_cas STATIC driver.c fields.c kv_rest.c)
target_link_libraries(gavel_store_cas PUBLIC gavel_cas_lock gavel_store_kv)
