add_library(group_test_kit STATIC group_kit.c)
target_link_libraries(group_test_kit PUBLIC gavel_members PkgConfig::CMOCKA)

foreach(part failing history pace stuck thaw)
    gavel_unit_test(test_member_${part} test_member_${part}.c group_test_kit)
endforeach()
