package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

var errNotFound = errors.New("not found")

// apiServer is a client of Kubernetes. It is not safe for concurrent use.
type apiServer struct {
	url, caFile, tokenFile string
	client                 *http.Client
}

func (a *apiServer) get(path string, result any) error {
	return a.call(http.MethodGet, path, "", result)
}

func (a *apiServer) patch(path, change string) error {
	return a.call(http.MethodPatch, path, change, new(any))
}

func (a *apiServer) call(method, path, body string, result any) error {
	if a.client == nil {
		ca, err := os.ReadFile(a.caFile)
		if err != nil {
			return err
		}
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM(ca)
		a.client = &http.Client{Timeout: time.Minute, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}}
	}
	token, err := os.ReadFile(a.tokenFile)
	if err != nil {
		return err
	}
	request, err := http.NewRequest(method, a.url+path, strings.NewReader(body))
	if err != nil {
		return err
	}
	request.Header.Set("Authorization", "Bearer "+strings.TrimSpace(string(token)))
	request.Header.Set("Content-Type", "application/merge-patch+json")
	response, err := a.client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	switch {
	case err != nil:
		return err
	case response.StatusCode == http.StatusNotFound:
		return fmt.Errorf("%s: %w", path, errNotFound)
	case response.StatusCode != http.StatusOK:
		return fmt.Errorf("%s %s: %s", method, path, text)
	}
	return json.Unmarshal(text, result)
}

// dialDriver waits for the CSI driver, and returns its name.
func dialDriver(socket string) (*grpc.ClientConn, string, error) {
	conn, err := grpc.NewClient("unix:"+socket, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return nil, "", err
	}
	info, err := csi.NewIdentityClient(conn).GetPluginInfo(context.Background(), &csi.GetPluginInfoRequest{}, grpc.WaitForReady(true))
	return conn, info.GetName(), err
}
