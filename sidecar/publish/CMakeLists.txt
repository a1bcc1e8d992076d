include(status_page.cmake)

add_library(gavel_publish STATIC board.c board_job.c findings.c http.c http_target.c page.c peer.c query.c recent.c
    socket.c socket_attach.c socket_check.c socket_file.c socket_resign.c status_page.c vacancies.c verdict.c
    waiters.c warnings.c)
target_link_libraries(gavel_publish PUBLIC
    gavel_flags gavel_http_server gavel_names gavel_base gavel_election PkgConfig::LIBUV)
