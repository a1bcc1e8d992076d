gavel_unit_test(test_backoff test_backoff.c gavel_net)
gavel_unit_test(test_patience test_patience.c gavel_net)
gavel_unit_test(test_stream test_stream.c gavel_net)

add_library(net_names_kit STATIC names_kit.c)
target_link_libraries(net_names_kit PRIVATE gavel_flags)
target_link_options(net_names_kit INTERFACE -Wl,--wrap=getaddrinfo)
gavel_unit_test(test_resolver test_resolver.c net_names_kit gavel_net)
target_link_options(test_resolver PRIVATE -Wl,--wrap=pthread_create)

add_library(net_tls_kit STATIC tls_kit.c)
target_link_libraries(net_tls_kit PUBLIC gavel_net PkgConfig::CMOCKA PkgConfig::OPENSSL)
gavel_unit_test(test_tls test_tls.c net_tls_kit)

gavel_unit_test(test_http_client test_http_client.c net_names_kit net_tls_kit)
target_link_options(test_http_client PRIVATE -Wl,--wrap=clock_now)
target_sources(test_http_client PRIVATE
    ${CMAKE_SOURCE_DIR}/tests/kit/http_client.c ${CMAKE_SOURCE_DIR}/tests/kit/fake_http_server.c)
target_include_directories(test_http_client PRIVATE ${CMAKE_SOURCE_DIR}/tests)

gavel_unit_test(test_listen test_listen.c gavel_http_server)

add_library(net_http_server_kit STATIC http_server_kit.c ${CMAKE_SOURCE_DIR}/tests/kit/http_client.c)
target_include_directories(net_http_server_kit PUBLIC ${CMAKE_SOURCE_DIR}/tests)
target_link_libraries(net_http_server_kit PUBLIC gavel_http_server PkgConfig::CMOCKA)
foreach(part http_server http_server_close)
    gavel_unit_test(test_${part} test_${part}.c net_http_server_kit)
endforeach()
