add_library(gavel_store_local STATIC
    batches.c directory.c entry.c lease.c local.c record.c root.c small_record.c steps.c table_file.c
    trial.c watch.c worker.c)
target_link_libraries(gavel_store_local PUBLIC gavel_store_common)
