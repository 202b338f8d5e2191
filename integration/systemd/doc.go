// Package systemd tests a release's packages, its units and "bucketdb setup" under a real systemd.
//
// "make test-systemd" runs the tests, which have the build tag "systemd". Each boots Debian in a
// container of systemd-nspawn, with a root directory, disks, a control group and a network of its
// own. That network reaches nothing.
package systemd
