# Named locks on a server with conditional writes. It knows no protocol, so the simulator can run it.
add_library(gavel_store_kv STATIC items.c kv.c pace.c plan.c watch.c)
target_link_libraries(gavel_store_kv PUBLIC gavel_store_common)
