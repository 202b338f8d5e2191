// Package kubernetes tests the Helm chart and the CSI driver on a real Kubernetes of one machine.
//
// "make test-kubernetes" calls run.sh, which fetches and builds the programs, and starts machine.sh in
// namespaces of its own. That starts Kubernetes and then the tests, which have the build tag
// "kubernetes". When they end, so do the namespaces and every process in them.
//
// The command standin replaces three programs that neither Debian, conda-forge nor the Go module proxy
// offers. The command writer is the workload.
package kubernetes
