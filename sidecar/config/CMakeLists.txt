# Shared by the sidecar and the command line. libc only.
add_library(gavel_names STATIC names.c runtime_dir.c spelling.c)
target_link_libraries(gavel_names PUBLIC gavel_flags gavel_plain)

add_library(gavel_config STATIC app_check.c check.c load.c options.c placeholder.c print.c values.c)
target_link_libraries(gavel_config PUBLIC gavel_flags gavel_names gavel_base gavel_kubernetes gavel_store)
