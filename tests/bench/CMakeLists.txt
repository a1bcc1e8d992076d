# Programs of the benchmark, built by `sh tests/bench/run.sh`. Servers that gavel is compared with use the
# same libraries as the dynamic sidecar; the others need only libc.
function(gavel_bench_program name)
    add_executable(bench_${name} ${ARGN})
    target_link_libraries(bench_${name} PRIVATE gavel_flags)
    set_target_properties(bench_${name} PROPERTIES
        RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/bench)
endfunction()

gavel_bench_program(bare programs/bare.c programs/listen_unix.c)
gavel_bench_program(delay programs/delay.c)
gavel_bench_program(echo programs/echo.c programs/listen_unix.c)
target_link_libraries(bench_echo PRIVATE PkgConfig::LIBUV)
gavel_bench_program(fixed programs/fixed.c)
target_link_libraries(bench_fixed PRIVATE PkgConfig::LIBUV PkgConfig::MICROHTTPD)
gavel_bench_program(ask programs/ask.c programs/ask_many.c programs/ask_target.c)
gavel_bench_program(page programs/page.c)
target_link_libraries(bench_page PRIVATE gavel_page)
gavel_bench_program(attached programs/attached.c)
