// Package simulate tests the client without a kernel on a simulated cluster: its counts of requests,
// and what it does in outages and after refusals.
package simulate
