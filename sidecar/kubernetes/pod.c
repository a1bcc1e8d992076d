#include "kubernetes/pod.h"

#include "base/file.h"
#include "base/memory.h"
#include "base/trim.h"
#include "net/rest.h"
#include "net/tls.h"

#include <ctype.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define ACCOUNT_DIRECTORY "/var/run/secrets/kubernetes.io/serviceaccount"
constexpr int FILE_MAX = 16384;
#define MOUNT_HINT "set automountServiceAccountToken: true for the pod"

bool kube_is_object_name(const char *name) {
    for (const char *part = name;; part++) {
        size_t length = strspn(part, "abcdefghijklmnopqrstuvwxyz0123456789-");
        if (length == 0 || part[0] == '-' || part[length - 1] == '-') {
            return false;
        }
        part += length;
        if (*part != '.') {
            return *part == '\0' && part - name <= KUBE_NAME_MAX;
        }
    }
}

bool kube_is_namespace(const char *name) {
    return kube_is_object_name(name) && strchr(name, '.') == nullptr &&
           strlen(name) <= KUBE_NAMESPACE_MAX;
}

bool pod_api_server(struct origin *origin, struct error *error) {
    const char *host = getenv("KUBERNETES_SERVICE_HOST");
    const char *port = getenv("KUBERNETES_SERVICE_PORT");
    char text[sizeof origin->text];
    struct error why;
    if (host == nullptr || host[0] == '\0') {
        error_set(error, "KUBERNETES_SERVICE_HOST is not set, so this is not a pod");
        return false;
    }
    bool ipv6 = host[0] != '[' && strchr(host, ':') != nullptr;
    snprintf(text, sizeof text, ipv6 ? "[%s]:%s" : "%s:%s", host,
             port != nullptr && port[0] != '\0' ? port : "443");
    if (!origin_parse(origin, text, strlen(text), true, 443, &why)) {
        error_set(error, "KUBERNETES_SERVICE_HOST and KUBERNETES_SERVICE_PORT: \"%s\" %s", text,
                  why.text);
        return false;
    }
    return true;
}

static const char *account_path(const char *file, char path[PATH_MAX]) {
    const char *directory = getenv("KUBERNETES_SERVICE_ACCOUNT_DIR");
    snprintf(path, PATH_MAX, "%s/%s",
             directory != nullptr && directory[0] != '\0' ? directory : ACCOUNT_DIRECTORY, file);
    return path;
}

/* Reads a file that has one word, and leaves out what an editor has put around it. */
static bool read_word(const char *path, struct file_content *content, struct error *error) {
    struct error why;
    if (!file_read(path, FILE_MAX, content, &why)) {
        error_set(error, "%s %s; " MOUNT_HINT, path, why.text);
        return false;
    }
    struct span word = value_trim(content->bytes);
    size_t length = 0;
    while (length < word.length && isgraph((unsigned char)word.text[length])) {
        length++;
    }
    if (length == 0 || length < word.length || strlen(content->bytes) != content->size) {
        error_set(error, "%s must contain one word of ASCII characters, saved as UTF-8", path);
        file_content_finish(content);
        return false;
    }
    memmove(content->bytes, word.text, length);
    content->bytes[length] = '\0';
    return true;
}

bool pod_namespace(char name[KUBE_NAMESPACE_MAX + 1], struct error *error) {
    char path[PATH_MAX];
    struct file_content content;
    if (!read_word(account_path("namespace", path), &content, error)) {
        return false;
    }
    bool valid = kube_is_namespace(content.bytes);
    if (valid) {
        memcpy(name, content.bytes, strlen(content.bytes) + 1);
    } else {
        error_set(error, "%s does not contain the name of a namespace", path);
    }
    file_content_finish(&content);
    return valid;
}

char *pod_authorization(struct error *error) {
    char path[PATH_MAX];
    struct file_content content;
    if (!read_word(account_path("token", path), &content, error)) {
        return nullptr;
    }
    char *header = memory_format("Authorization: Bearer %s", content.bytes);
    file_content_finish(&content);
    return header;
}

/* The claims of a JSON Web Token: its second part, in base64url without padding. NULL: none. */
static json_t *parse_claims(const char *token) {
    static const char digits[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    unsigned char text[FILE_MAX];
    const char *dot = strchr(token, '.');
    size_t length = dot != nullptr ? strspn(dot + 1, digits) : 0;
    size_t size = 0;
    unsigned bits = 0;
    unsigned count = 0;
    assert(length <= FILE_MAX);
    for (size_t i = 1; i <= length; i++) {
        bits = (bits & 0xff) << 6 | (unsigned)(strchr(digits, dot[i]) - digits);
        count += 6;
        if (count >= 8) {
            count -= 8;
            text[size++] = (unsigned char)(bits >> count);
        }
    }
    return size > 0 ? json_loadb((const char *)text, size, 0, nullptr) : nullptr;
}

bool pod_from_token(struct pod_id *pod) {
    char path[PATH_MAX];
    struct file_content content;
    struct error ignored;
    if (!read_word(account_path("token", path), &content, &ignored)) {
        return false;
    }
    json_t *claims = parse_claims(content.bytes);
    file_content_finish(&content);
    const json_t *claim = json_object_get(json_object_get(claims, "kubernetes.io"), "pod");
    const char *name = rest_text(claim, "name");
    const char *uid = rest_text(claim, "uid");
    bool found = kube_is_object_name(name) && strlen(uid) < sizeof pod->uid;
    if (found) {
        memcpy(pod->name, name, strlen(name) + 1);
        memcpy(pod->uid, uid, strlen(uid) + 1);
    }
    json_decref(claims);
    return found;
}

struct tls *pod_tls(struct error *error) {
    char path[PATH_MAX];
    struct tls_files files = {.paths = {[TLS_CA] = account_path("ca.crt", path)}};
    struct tls_finding finding;
    struct tls *tls = tls_create(&files, &finding);
    if (tls == nullptr) {
        error_set(error, "%s %s; " MOUNT_HINT, path, finding.error.text);
    }
    return tls;
}
