add_library(example_store STATIC example_server.c example_store.c)
target_link_libraries(example_store PUBLIC gavel_store_kv)
target_include_directories(example_store PUBLIC ${CMAKE_SOURCE_DIR}/tests)

# A reader of the page for the end-to-end tests, controlled by lines on stdin.
add_executable(page_reader page_reader.c)
target_link_libraries(page_reader PRIVATE gavel_flags gavel_page)
set_target_properties(page_reader PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/tests)

include(pytest.cmake)
add_library(kit_served STATIC served.c)
target_compile_definitions(kit_served PRIVATE
    PYTHON="${GAVEL_PYTHON}" TESTS_DIRECTORY="${CMAKE_SOURCE_DIR}/tests")
target_link_libraries(kit_served PRIVATE gavel_flags)
target_include_directories(kit_served PUBLIC ${CMAKE_SOURCE_DIR}/tests)
