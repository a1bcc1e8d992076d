# Endpoints for the kubelet, load balancers and Prometheus.
add_library(gavel_health STATIC health.c metrics.c)
target_link_libraries(gavel_health PUBLIC gavel_flags gavel_publish gavel_base PRIVATE gavel_http_server)
