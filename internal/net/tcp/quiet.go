package tcp

// Quiet reads and writes TCP connections without waking the Go runtime's monitor thread.
//
// The runtime assumes that any system call may block, so the first one after a pause wakes its monitor, which then
// polls every 20 µs until the process is idle again. A lightly loaded replica pauses before nearly every message. Go's
// sockets never block, so this package makes their system calls without telling the runtime.
//
// On two cores, that saves four replicas with keys a fifth of their CPU time for a lone caller's reads (370 instead of
// 480 µs for each). It makes no measurable difference to durable writes.
