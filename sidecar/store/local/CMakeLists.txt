add_library(gavel_store_local STATIC
    as_root.c batches.c directory.c lease.c local.c record.c small_file.c small_record.c steps.c
    table_file.c permission_check.c watch.c worker.c)
target_link_libraries(gavel_store_local PUBLIC gavel_store_common)
