// Package layers holds the test that imports point down only (docs/design.md, "Packages").
package layers
