# Objects, not an archive, because gavel_config needs the function defined here.
add_library(config_kit OBJECT config_kit.c)
target_link_libraries(config_kit PUBLIC gavel_config PkgConfig::CMOCKA)
target_link_options(config_kit INTERFACE -Wl,--wrap=tls_check)

gavel_unit_test(test_app_check test_app_check.c gavel_config)

foreach(part names runtime_dir)
    gavel_unit_test(test_${part} test_${part}.c gavel_names)
endforeach()
foreach(part address options load check secrets spelling placeholder url_import foreign_params)
    gavel_unit_test(test_config_${part} test_${part}.c config_kit)
endforeach()
