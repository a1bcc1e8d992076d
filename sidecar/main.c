#include "base/abort_report.h"
#include "base/dump.h"
#include "cli/cli.h"
#include "cli/private_sidecar/private.h"

#include <string.h>

static const struct cli_command own_commands[] = {
    {"run", CLI_ELECT, "run the sidecar", cli_run},
    {"config", CLI_SETTINGS, "check and print the configuration for run", cli_config},
    {"key", CLI_SETTINGS, "print the PostgreSQL keys of elections", cli_key},
    {.name = nullptr},
};

int main(int argc, char **argv) {
    abort_report_install();
    /* `exec` has no passwords, unless it starts a private sidecar. */
    if (argc < 2 || strcmp(argv[1], "exec") != 0) {
        dump_exclude_memory();
    }
    cli_private = &private_ops;
    return cli_main("gavel", GAVEL_LIBRARIES, own_commands, argc, argv);
}
