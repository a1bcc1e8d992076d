#include "cli/supervisor_setup.h"

#include "base/hint.h"
#include "cli/request.h"
#include "cli/supervisor/environment.h"

#include <stdio.h>

static void set_rules(struct command_rules *rules, const struct arguments *arguments) {
    static char name[32 + ARGUMENT_NAME_BYTES];
    snprintf(name, sizeof name, "%s %s%s%s", cli_program, arguments->command,
             arguments->takes_job ? ": " : "", arguments->job);
    rules->name = name;
    rules->argv = arguments->child_argv;
    rules->spares_background = !rules->leased || arguments->spare_background;
    rules->background_hint = arguments->takes_lock ? "; -o leaves them alone" : "";
    rules->single_child = arguments->single_child;
    rules->allow_setuid = arguments->allow_setuid;
    rules->max_time_ns = arguments->max_time_ns;
    rules->drain_ns = arguments->private_drain_ns;
}

int supervise(struct supervisor *supervisor) {
    static char reply_bytes[REPLY_BYTES];
    const struct arguments *arguments = supervisor->arguments;
    supervisor->sidecar = (struct supervisor_sidecar){.socket = arguments->socket,
                                                      .election = arguments->name,
                                                      .reply_bytes = reply_bytes,
                                                      .reply_size = sizeof reply_bytes,
                                                      .connect = arguments_connect,
                                                      .has_died = arguments_sidecar_has_died,
                                                      .shares_clock = clock_is_shared,
                                                      .describe = result_text};
    supervisor->timeout_ns = arguments->timeout_ns;
    set_rules(&supervisor->command.rules, arguments);
    if (arguments->is_private) {
        supervisor->command.guard.on_end = cli_private->command_ended;
    }
    environment_wipe_secrets(cli_private != nullptr ? cli_private->url_has_secret : nullptr);
    return supervisor_run(supervisor);
}

void supervise_wait_for_new_store(struct supervisor *supervisor, const char *why) {
    supervisor_wait(supervisor, WAIT_NEW_STORE, "%s%s", why,
                    supervisor->arguments->is_private ? EFFICIENCY_HINT : SIDECAR_EFFICIENCY_HINT);
}
