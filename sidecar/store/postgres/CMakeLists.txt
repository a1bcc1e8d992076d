pkg_check_modules(LIBPQ REQUIRED IMPORTED_TARGET GLOBAL libpq>=13)
if(NOT TARGET PkgConfig::LIBCRYPTO)
    pkg_check_modules(LIBCRYPTO REQUIRED IMPORTED_TARGET GLOBAL libcrypto>=3.0)
endif()

# Embed the SQL for operators, so that the sidecar creates the same tables.
set(tables_c ${CMAKE_CURRENT_BINARY_DIR}/postgres_tables.c)
set(tables_text "#include \"store/postgres/sql.h\"\n")
foreach(table election job lock)
    set(table_sql ${CMAKE_SOURCE_DIR}/deploy/sql/gavel_${table}.sql)
    file(READ ${table_sql} table_hex HEX)
    string(REGEX REPLACE "([0-9a-f][0-9a-f])" "0x\\1," table_bytes "${table_hex}")
    string(APPEND tables_text "\nconst char pg_${table}_sql[] = {${table_bytes}0};\n")
    set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${table_sql})
endforeach()
file(CONFIGURE OUTPUT ${tables_c} CONTENT "${tables_text}" @ONLY)

add_library(gavel_store_postgres STATIC
    ${tables_c} batches.c cancel.c commit.c connection.c crowd.c failure.c key.c link.c lease_check.c
    lease_connection.c named_locks.c named_reply.c options.c paste.c poll.c pool.c postgres.c request.c route.c
    sighting.c sql.c sql_batch.c sql_keys.c sql_poll.c sql_steps.c sql_text.c table.c url.c)
target_link_libraries(gavel_store_postgres PUBLIC
    gavel_flags gavel_election gavel_store_common PkgConfig::LIBUV PkgConfig::LIBPQ PkgConfig::LIBCRYPTO)
