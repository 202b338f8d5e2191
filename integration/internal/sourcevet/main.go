// Command sourcevet is go vet for another operating system, which GOOS names. It checks the types of
// all imported packages from their source, where go vet would compile them first.
package main

import (
	"golang.org/x/tools/go/analysis/multichecker"
	"golang.org/x/tools/go/analysis/suite/vet"
)

func main() { multichecker.Main(vet.Suite...) }
