/* bench_curl: initialises libcurl, prints a line and waits. No user of libcurl needs less memory.
 */
#include <curl/curl.h>
#include <unistd.h>

int main(void) {
    if (curl_global_init(CURL_GLOBAL_DEFAULT) != CURLE_OK || write(1, "\n", 1) != 1) {
        return 1;
    }
    return pause();
}
