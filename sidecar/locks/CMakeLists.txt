# The session is pure, like an election.
add_library(gavel_session STATIC requests.c intervals.c queues.c safety.c session.c failure_detector.c)
target_link_libraries(gavel_session PUBLIC gavel_flags gavel_election gavel_store_common gavel_base)

add_library(gavel_locks STATIC socket.c http.c http_query.c listing.c listing_socket.c locks.c)
target_link_libraries(gavel_locks PUBLIC gavel_session gavel_publish)
