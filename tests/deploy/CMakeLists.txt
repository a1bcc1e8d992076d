include(${CMAKE_SOURCE_DIR}/tests/kit/pytest.cmake)

# Only in release builds. The tests of the image and of pods need the downloads of tests/deploy/prepare.sh;
# without them they are skipped, with the reason.
if(NOT gavel_timing)
    return()
endif()

# gavel_deploy(NAME SECONDS FILES...)
function(gavel_deploy name seconds)
    gavel_pytest(deploy.${name} ${ARGN})
    set_tests_properties(deploy.${name} PROPERTIES LABELS deploy TIMEOUT ${seconds})
endfunction()

gavel_deploy(prepare 120 deploy/test_prepare.py)
gavel_deploy(monitoring 400 deploy/test_monitoring.py)
gavel_deploy(install 180 deploy/test_install.py)
gavel_deploy(debian 900 deploy/test_debian.py)
gavel_deploy(kubernetes 600 deploy/test_kubernetes.py)
gavel_deploy(lease 600 deploy/test_lease.py)
gavel_deploy(helm 600 deploy/test_helm.py)
gavel_deploy(machines 3600 deploy/test_machines.py)
gavel_deploy(static 600 deploy/test_static.py)
gavel_deploy(release 3600 deploy/test_release.py)
gavel_deploy(portable 1800 deploy/test_portable.py)
gavel_deploy(oldest 1800 deploy/test_oldest.py)
gavel_deploy(newest 600 deploy/test_newest.py)
gavel_deploy(migration 120 deploy/test_migration.py)
gavel_deploy(compose 180 deploy/test_compose.py)
gavel_deploy(gvisor 180 deploy/test_gvisor.py)
gavel_deploy(image 600 deploy/test_image.py)
gavel_deploy(pod 900 deploy/test_pod.py)
gavel_deploy(cluster 2400 deploy/test_cluster.py)
gavel_deploy(guide 1200 deploy/test_guide.py)
gavel_deploy(same_sidecar 600 deploy/test_same_sidecar.py)
gavel_deploy(inject 600 deploy/test_inject.py)
gavel_deploy(pod_examples 1200 deploy/test_pod_examples.py)
gavel_deploy(workloads 1200 deploy/test_workloads.py)
gavel_deploy(pod_deletion 900 deploy/test_pod_deletion.py)
set_property(TEST deploy.cluster deploy.pod_deletion deploy.machines deploy.newest deploy.oldest APPEND PROPERTY LABELS long)
set_property(TEST deploy.inject deploy.workloads APPEND PROPERTY LABELS long)
# It measures gaps of a second, and keeps two processors busy.
set_tests_properties(deploy.cluster PROPERTIES RUN_SERIAL ${GAVEL_REPEAT_TESTS})
# podman takes seconds per command, so these two do not run at the same time.
set_tests_properties(deploy.image deploy.pod PROPERTIES RESOURCE_LOCK podman)
# Both build in build/debian.
set_tests_properties(deploy.debian deploy.machines PROPERTIES RESOURCE_LOCK package)
# Both need the base systems. Waiting for them must not count against the timeout.
set_property(TEST deploy.machines deploy.static APPEND PROPERTY RESOURCE_LOCK base_systems)
