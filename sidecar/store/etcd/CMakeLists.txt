add_library(gavel_store_etcd STATIC
    cluster.c etcd.c gateway.c keys.c lock_keys.c paste.c reply.c
    survey.c url.c value.c)
target_link_libraries(gavel_store_etcd PUBLIC gavel_store_kv_rest PRIVATE PkgConfig::OPENSSL)
