# One folder a store, each a library of its own; store.c lists them.
add_library(gavel_store_common STATIC cache.c call.c lock_table.c lock_text.c records.c status.c
    url.c url_import.c url_text.c)
target_link_libraries(gavel_store_common PUBLIC gavel_net)

add_subdirectory(etcd)
add_subdirectory(kubernetes)
add_subdirectory(kv)
add_subdirectory(local)
add_subdirectory(postgres)
add_subdirectory(redis)
add_subdirectory(redlock)

add_library(gavel_store STATIC store.c)
target_link_libraries(gavel_store PUBLIC gavel_base gavel_store_local gavel_store_postgres gavel_store_redis
    gavel_store_redlock gavel_store_etcd gavel_store_kubernetes)
