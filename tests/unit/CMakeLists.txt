# The tests that link election_driver. `tests/run.sh --core` builds and runs them first.
add_custom_target(core_unit_tests)

# gavel_unit_test(NAME SOURCE LIBRARIES...): one cmocka program, one ctest test.
function(gavel_unit_test name source)
    add_executable(${name} ${source})
    target_link_libraries(${name} PRIVATE ${ARGN} PkgConfig::CMOCKA)
    set_target_properties(${name} PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/tests)
    add_test(NAME unit.${name} COMMAND ${name})
    set_tests_properties(unit.${name} PROPERTIES LABELS unit TIMEOUT 60 SKIP_RETURN_CODE 77)
    if(election_driver IN_LIST ARGN)
        add_dependencies(core_unit_tests ${name})
        set_property(TEST unit.${name} APPEND PROPERTY LABELS core)
    endif()

    get_filename_component(source ${source} ABSOLUTE)
    set_property(GLOBAL APPEND PROPERTY gavel_unit_sources ${source})
    gavel_unit_family(${source})
    set_property(GLOBAL APPEND PROPERTY gavel_libraries_${family} ${ARGN})
    set_property(GLOBAL APPEND PROPERTY gavel_libraries_${folder} ${ARGN})
endfunction()

# gavel_full_cases(NAME ARGUMENT): the cases that this program runs with ARGUMENT belong to --full.
function(gavel_full_cases name argument)
    add_test(NAME unit.${name}.${argument} COMMAND ${name} ${argument})
    set_tests_properties(unit.${name}.${argument} PROPERTIES LABELS "unit;full" TIMEOUT 60)
endfunction()

# For store/test_redis_url.c, sets `folder` to store and `family` to store/test_redis.
macro(gavel_unit_family path)
    string(REGEX MATCH "(([^/]+)/test_[^_./]+)[^/]*$" family ${path})
    set(family ${CMAKE_MATCH_1})
    set(folder ${CMAKE_MATCH_2})
endmacro()

file(GLOB lists CONFIGURE_DEPENDS */CMakeLists.txt)
foreach(list ${lists})
    get_filename_component(folder ${list} DIRECTORY)
    add_subdirectory(${folder})
endforeach()

# A test that is not listed gets the libraries of its family, those of its folder, and gavel_FOLDER.
file(GLOB_RECURSE sources CONFIGURE_DEPENDS test_*.c)
get_property(listed GLOBAL PROPERTY gavel_unit_sources)
list(REMOVE_ITEM sources ${listed})
foreach(source ${sources})
    gavel_unit_family(${source})
    get_property(of_family GLOBAL PROPERTY gavel_libraries_${family})
    get_property(of_folder GLOBAL PROPERTY gavel_libraries_${folder})
    set(libraries ${of_family} ${of_folder} $<TARGET_NAME_IF_EXISTS:gavel_${folder}> gavel_base)
    list(REMOVE_DUPLICATES libraries)
    get_filename_component(name ${source} NAME_WE)
    if(TARGET ${name})
        string(REGEX REPLACE "^test" test_${folder} name ${name})
    endif()
    gavel_unit_test(${name} ${source} ${libraries})
endforeach()
