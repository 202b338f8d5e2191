package main

import "testing"

func TestBugsStillFitTheSource(t *testing.T) {
	if _, err := plant("../../.."); err != nil {
		t.Error(err)
	}
}
