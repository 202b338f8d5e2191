// Package socket makes the short reads and writes of a TCP connection cheaper.
//
// Package net tells the scheduler of each system call, in case it blocks. In a process that was idle,
// that wakes the runtime's monitor thread, which then polls every 20 µs. A server that handles one
// request at a time spends a fifth of its CPU on this. Go's sockets never block, so this package
// makes the calls without the scheduler. Waiting, deadlines and closing remain those of package net.
package socket
