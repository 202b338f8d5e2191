// Command standin replaces three parts of Kubernetes in the tests, with the least that those need:
//
//	standin dns ADDRESS SERVER CA-FILE TOKEN-FILE    the cluster's DNS
//	standin registrar FLAG...                        the sidecar csi-node-driver-registrar
//	standin resizer FLAG...                          the sidecar csi-resizer
//
// The sidecars get the chart's flags, and ignore those that they do not need.
package main

import (
	"errors"
	"log"
	"os"
	"strings"
)

func main() {
	err := errors.New("usage: standin dns|registrar|resizer [ARGUMENT...]")
	switch args := os.Args[1:]; {
	case len(args) == 5 && args[0] == "dns":
		err = serveDNS(args[1], apiServer{url: args[2], caFile: args[3], tokenFile: args[4]})
	case len(args) > 0 && args[0] == "registrar":
		err = register(flagValue(args, "csi-address"), flagValue(args, "kubelet-registration-path"))
	case len(args) > 0 && args[0] == "resizer":
		const account = "/var/run/secrets/kubernetes.io/serviceaccount/"
		err = resize(flagValue(args, "csi-address"),
			apiServer{url: "https://" + os.Getenv("KUBERNETES_SERVICE_HOST"), caFile: account + "ca.crt", tokenFile: account + "token"})
	}
	log.Fatal(err)
}

func flagValue(args []string, name string) string {
	for _, arg := range args {
		if value, ok := strings.CutPrefix(arg, "--"+name+"="); ok {
			return value
		}
	}
	return ""
}
