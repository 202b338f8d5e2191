// Package simulate tests the client without a kernel on a simulated cluster: its counts of requests,
// what it does in outages and after refusals, and how its results compare with those of S3 and REST.
package simulate
