add_library(gavel_candidate STATIC application.c candidate.c outage.c predecessor.c token_behind.c)
target_link_libraries(gavel_candidate PUBLIC
    gavel_flags gavel_members gavel_publish gavel_kubernetes gavel_store gavel_net gavel_base gavel_election)
