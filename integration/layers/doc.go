// Package layers holds the test that imports point down only (docs/develop/design.md, "Packages").
package layers
