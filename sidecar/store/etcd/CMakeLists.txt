add_library(gavel_store_etcd STATIC
    base64.c cluster.c etcd.c gateway.c lock_keys.c url_import.c reply.c endpoint_check.c transaction.c url.c)
target_link_libraries(gavel_store_etcd PUBLIC gavel_store_kv_rest PRIVATE PkgConfig::OPENSSL)
