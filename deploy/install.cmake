# Everything that cmake --install installs besides the programs (those are in sidecar/cli). --component selects a
# part: gavel (the programs), service (the systemd unit), development (the clients) or operations (the manual, and files
# for SQL, monitoring and Kubernetes).
#
# systemd finds gavel's files only under the prefix /usr or /usr/local. From any other prefix, copy
# lib/systemd/system/gavel@.service to /etc/systemd/system, and lib/sysusers.d/gavel.conf to /etc/sysusers.d.
include(GNUInstallDirs)
set(gavel_share ${CMAKE_INSTALL_DATADIR}/gavel)

install(FILES ${CMAKE_SOURCE_DIR}/LICENSE DESTINATION ${CMAKE_INSTALL_DOCDIR} COMPONENT gavel)

install(TARGETS gavel_page ARCHIVE DESTINATION ${CMAKE_INSTALL_LIBDIR} COMPONENT development)
install(FILES ${CMAKE_SOURCE_DIR}/sidecar/clients/c/gavel_page.h
    DESTINATION ${CMAKE_INSTALL_INCLUDEDIR} COMPONENT development)

# systemd reads units from lib/ on every architecture. The unit needs the full path of the program, and the
# prefix is only known when installing.
install(FILES ${CMAKE_CURRENT_LIST_DIR}/systemd/gavel@.service
    DESTINATION lib/systemd/system COMPONENT service)
install(CODE "set(program \"${CMAKE_INSTALL_BINDIR}/gavel\")" COMPONENT service)
install(CODE [[
    get_filename_component(program "${program}" ABSOLUTE BASE_DIR "${CMAKE_INSTALL_PREFIX}")
    get_filename_component(program "${program}" ABSOLUTE) # --prefix may be relative
    string(REPLACE % %% program "${program}")
    if(program MATCHES " ")
        set(program "\"${program}\"")
    endif()
    set(file "$ENV{DESTDIR}${CMAKE_INSTALL_PREFIX}/lib/systemd/system/gavel@.service")
    file(READ "${file}" unit)
    string(REPLACE /usr/bin/gavel "${program}" unit "${unit}")
    file(WRITE "${file}" "${unit}")
]] COMPONENT service)
install(FILES ${CMAKE_CURRENT_LIST_DIR}/systemd/gavel.sysusers.conf
    DESTINATION lib/sysusers.d RENAME gavel.conf COMPONENT service)

# For applications in any language: clients, their examples, and guards.
install(DIRECTORY ${CMAKE_SOURCE_DIR}/sidecar/clients DESTINATION ${gavel_share} COMPONENT development
    PATTERN CMakeLists.txt EXCLUDE
    PATTERN gavel.pc.in EXCLUDE
    PATTERN java/target EXCLUDE
    PATTERN __pycache__ EXCLUDE
    PATTERN *.md EXCLUDE) # installed with the manual, where their links work

set(GAVEL_ZSH_DIR ${CMAKE_INSTALL_DATADIR}/zsh/site-functions CACHE STRING "Folder for zsh's completion")
foreach(program gavel gavelctl)
    install(FILES ${CMAKE_CURRENT_LIST_DIR}/completion/gavel.bash RENAME ${program}
        DESTINATION ${CMAKE_INSTALL_DATADIR}/bash-completion/completions COMPONENT operations)
endforeach()
install(FILES ${CMAKE_CURRENT_LIST_DIR}/completion/_gavel DESTINATION ${GAVEL_ZSH_DIR} COMPONENT operations)

# The image is built without the files below.
foreach(part sql monitoring kubernetes helm)
    install(DIRECTORY ${CMAKE_CURRENT_LIST_DIR}/${part}
        DESTINATION ${gavel_share} COMPONENT operations OPTIONAL)
endforeach()
install(CODE "set(manual \"${CMAKE_INSTALL_DOCDIR}\")" COMPONENT operations)
install(CODE "include(\"${CMAKE_CURRENT_LIST_DIR}/install_manual.cmake\" OPTIONAL)" COMPONENT operations)
