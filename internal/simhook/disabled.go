//go:build !search

package simhook

// Enabled says that the build has the tag search.
const Enabled = false
