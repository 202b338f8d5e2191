// Package search is `make search`: a search for bugs in which all features meet. Each seed is a world
// of clusters, mounts, S3 and REST clients, an operator and faults. It has only tests; see DESIGN.md.
package search
