package main

import (
	"errors"
	"log"
	"net"
	"net/netip"
	"strings"
	"time"

	"golang.org/x/net/dns/dnsmessage"
)

// serveDNS resolves services, and the pods of headless ones, over UDP.
func serveDNS(address string, api apiServer) error {
	conn, err := net.ListenPacket("udp", address)
	if err != nil {
		return err
	}
	names := &resolver{api: api, cache: map[string]resolution{}}
	for packet := make([]byte, 1500); ; {
		n, peer, err := conn.ReadFrom(packet)
		if err != nil {
			return err
		}
		response, err := names.respond(packet[:n])
		if err == nil {
			_, err = conn.WriteTo(response, peer)
		}
		if err != nil {
			log.Print(err) // the client asks again
		}
	}
}

// resolver remembers each result for a second, so that retries do not queue up behind a slow API server.
type resolver struct {
	api   apiServer
	cache map[string]resolution
}

type resolution struct {
	addresses []netip.Addr
	expires   time.Time
}

func (r *resolver) respond(query []byte) ([]byte, error) {
	var parser dnsmessage.Parser
	header, err := parser.Start(query)
	if err != nil {
		return nil, err
	}
	question, err := parser.Question()
	if err != nil {
		return nil, err
	}
	name := strings.ToLower(question.Name.String())
	if time.Now().After(r.cache[name].expires) {
		addresses, err := resolve(&r.api, name)
		if err != nil && !errors.Is(err, errNotFound) {
			return nil, err
		}
		r.cache[name] = resolution{addresses, time.Now().Add(time.Second)}
	}
	addresses := r.cache[name].addresses
	m := dnsmessage.Message{Header: dnsmessage.Header{ID: header.ID, Response: true, Authoritative: true}, Questions: []dnsmessage.Question{question}}
	if len(addresses) == 0 {
		m.RCode = dnsmessage.RCodeNameError
	}
	for _, a := range addresses {
		if question.Type == dnsmessage.TypeA {
			m.Answers = append(m.Answers, dnsmessage.Resource{Body: &dnsmessage.AResource{A: a.As4()},
				Header: dnsmessage.ResourceHeader{Name: question.Name, Class: dnsmessage.ClassINET, TTL: 5}})
		}
	}
	return m.Pack()
}

// resolve looks up [POD.]SERVICE.NAMESPACE.svc.cluster.local.
func resolve(api *apiServer, name string) (addresses []netip.Addr, _ error) {
	name, ok := strings.CutSuffix(name, ".svc.cluster.local.")
	labels, pod := strings.Split(name, "."), ""
	if len(labels) == 3 {
		pod, labels = labels[0], labels[1:]
	}
	if !ok || len(labels) != 2 {
		return nil, nil
	}
	var service struct{ Spec struct{ ClusterIP string } }
	if err := api.get("/api/v1/namespaces/"+labels[1]+"/services/"+labels[0], &service); err != nil {
		return nil, err
	}
	if address, err := netip.ParseAddr(service.Spec.ClusterIP); err == nil && pod == "" {
		return []netip.Addr{address}, nil
	}
	var slices struct {
		Items []struct {
			Endpoints []struct {
				Hostname   string
				Addresses  []netip.Addr
				Conditions struct{ Ready bool }
			}
		}
	}
	err := api.get("/apis/discovery.k8s.io/v1/namespaces/"+labels[1]+"/endpointslices?labelSelector=kubernetes.io/service-name%3D"+labels[0], &slices)
	for _, slice := range slices.Items {
		for _, e := range slice.Endpoints {
			if e.Conditions.Ready && (pod == "" || pod == e.Hostname) {
				addresses = append(addresses, e.Addresses...)
			}
		}
	}
	return addresses, err
}
