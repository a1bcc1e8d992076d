# The rule for scheduled jobs is pure, like an election.
add_library(gavel_claim STATIC claim.c due.c fields.c history.c index.c name.c options.c record.c recovery.c)
target_link_libraries(gavel_claim PUBLIC gavel_flags gavel_plain gavel_election)

add_library(gavel_jobs STATIC callers.c exchange.c job.c jobs.c key.c listing.c lost.c runs.c skip.c step.c
    summary.c table.c)
target_link_libraries(gavel_jobs PUBLIC gavel_claim gavel_store_common gavel_base PkgConfig::LIBUV
    PRIVATE gavel_publish PkgConfig::OPENSSL)

add_library(gavel_job_routes STATIC http.c http_query.c)
target_link_libraries(gavel_job_routes PUBLIC gavel_jobs gavel_publish)

# Its user adds gavel_jobs, or a stand-in.
add_library(gavel_job_socket OBJECT socket.c)
target_link_libraries(gavel_job_socket PUBLIC gavel_claim gavel_publish)
