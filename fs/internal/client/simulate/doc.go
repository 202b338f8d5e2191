// Package simulate searches for bugs in the client. Several clients compete for the same names on a
// simulated cluster, under faults that a seed chooses. Their calls must match a model of
// docs/semantics.md. internal/sim/DESIGN.md describes the search.
package simulate
