#include "store/local/permission_check.h"

#include "base/text.h"
#include "store/local/table_file.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <unistd.h>

constexpr int FOLDER_RIGHTS = R_OK | W_OK | X_OK;

/* A missing file can be created if its folder may be used. */
static bool may_use(const struct directory_files *files, const char *stem, const char *suffix,
                    int rights, struct problem *problem) {
    char name[DIRECTORY_FILE_MAX];
    snprintf(name, sizeof name, "%s%s", stem, suffix);
    if (faccessat(files->fd, name, rights, AT_EACCESS) == 0 || errno == ENOENT) {
        return true;
    }
    problem_set_errno(problem, "cannot use", files->folder, name, errno);
    return false;
}

static bool may_use_part(const struct directory_files *files, enum store_trial trial,
                         struct problem *problem) {
    if (trial == TRIAL_ELECTION) {
        return may_use(files, files->election, ".lock", R_OK | W_OK, problem) &&
               may_use(files, files->election, ".record", R_OK, problem);
    }
    return trial == TRIAL_RECORDS ? may_use(files, files->election, ".jobs", FOLDER_RIGHTS, problem)
                                  : may_use(files, TABLE_FOLDER, "", FOLDER_RIGHTS, problem);
}

bool permission_check_run(const struct directory *directory, const char *election,
                          enum store_trial trial, struct problem *text) {
    struct directory_files files = {directory_open(directory, false, text), directory->folder,
                                    election};
    if (files.fd < 0) {
        bool creates = errno == ENOENT && directory_may_create(directory, text);
        if (creates) {
            text_format(text->text, sizeof text->text, "it would create %s", files.folder);
        }
        return creates;
    }
    text->text[0] = '\0';
    bool usable =
        may_use(&files, ".", "", FOLDER_RIGHTS, text) && may_use_part(&files, trial, text);
    close(files.fd);
    return usable;
}
