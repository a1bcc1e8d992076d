add_library(gavel_store_kubernetes STATIC
    kubernetes.c lease.c lock_annotations.c named_locks.c small_record.c permission_check.c)
target_link_libraries(gavel_store_kubernetes PUBLIC gavel_store_kv_rest gavel_kubernetes
    PRIVATE PkgConfig::OPENSSL)
