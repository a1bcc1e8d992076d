/*
 * Only for builds that list the files of version 0.1, and so lack protocol.c. The symbols are weak
 * because a build that takes every file of this folder compiles protocol.c, too.
 */

#include "gavel_inside.h"

#pragma weak gavel_await_release
#pragma weak gavel_clock_differs
#pragma weak gavel_close
#pragma weak gavel_connect
#pragma weak gavel_copy_path
#pragma weak gavel_deadline_ns
#pragma weak gavel_explain_denial
#pragma weak gavel_explain_fallback
#pragma weak gavel_explain_problem
#pragma weak gavel_find_socket
#pragma weak gavel_format_held
#pragma weak gavel_has_feature
#pragma weak gavel_is_below_lock_command
#pragma weak gavel_is_held_above
#pragma weak gavel_is_on_time
#pragma weak gavel_lease_can_catch_up
#pragma weak gavel_lease_check
#pragma weak gavel_lease_left_ns
#pragma weak gavel_lease_since
#pragma weak gavel_lease_update
#pragma weak gavel_left_ns
#pragma weak gavel_line_problem
#pragma weak gavel_name_self
#pragma weak gavel_nap
#pragma weak gavel_now
#pragma weak gavel_now_ns
#pragma weak gavel_parse_holder
#pragma weak gavel_read
#pragma weak gavel_read_places
#pragma weak gavel_search
#pragma weak gavel_send
#pragma weak gavel_wait

#include "protocol.c" /* NOLINT(bugprone-suspicious-include) */
