<?php
// Charges an invoice under a lock, and waits up to 5 s for that lock. The sidecar needs --http-locks.
//
// Write charge() yourself. It must first check whether the invoice is paid. It must also commit before $deadline,
// which is at most 8 s away. Longer work has to renew the lock.

function lock_request(string $method, string $name, array $query): array {
    $url = 'http://localhost:4040/v1/locks/' . rawurlencode($name) . '?' . http_build_query($query);
    $options = ['http' => ['method' => $method, 'timeout' => 25, 'ignore_errors' => true]];
    return json_decode(@file_get_contents($url, false, stream_context_create($options)), true) ?? [];
}

// Returns the HTTP status.
function pay(int $invoice): int {
    $id = bin2hex(random_bytes(16));    // identifies this call
    $asked = microtime(true);
    $lock = lock_request('POST', "invoice-$invoice", ['id' => $id, 'ttl' => '10s', 'wait' => '5s']);
    if (!isset($lock['token'])) {
        return ($lock['code'] ?? '') === 'busy' ? 409 : 503;
    }
    try {
        $deadline = $asked + ($lock['waited_ms'] + $lock['valid_for_ms']) / 1000;
        charge($invoice, $lock['token'], $deadline);    // begins and commits its own transaction
        return 204;
    } finally {
        $release = lock_request('DELETE', "invoice-$invoice", ['id' => $id]);
        if (($release['code'] ?? '') === 'not-held') {    // 410
            error_log("the lock of invoice $invoice ended before the work");
        }
    }
}
