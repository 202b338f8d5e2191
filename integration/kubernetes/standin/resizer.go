package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/container-storage-interface/spec/lib/go/csi"
)

type reference struct{ Namespace, Name string }

type claim struct {
	Metadata reference
	Spec     struct {
		VolumeName string
		Resources  struct{ Requests struct{ Storage string } }
	}
	Status struct{ Capacity struct{ Storage string } }
}

// resize expands the volume of each claim that requests another size than it has. It works with the
// chart's service account, and reads sizes only in mebibytes.
func resize(socket string, api apiServer) error {
	conn, driver, err := dialDriver(socket)
	if err != nil {
		return err
	}
	for range time.Tick(2 * time.Second) {
		var claims struct{ Items []claim }
		err := api.get("/api/v1/persistentvolumeclaims", &claims)
		for _, c := range claims.Items {
			if has := c.Status.Capacity.Storage; has != "" && has != c.Spec.Resources.Requests.Storage {
				err = errors.Join(err, expand(&api, csi.NewControllerClient(conn), driver, c))
			}
		}
		if err != nil {
			log.Print(err)
		}
	}
	return nil
}

func expand(api *apiServer, controller csi.ControllerClient, driver string, c claim) error {
	var volume struct {
		Spec struct {
			CSI struct {
				Driver, VolumeHandle      string
				ControllerExpandSecretRef reference
			}
		}
	}
	volumePath := "/api/v1/persistentvolumes/" + c.Spec.VolumeName
	if err := api.get(volumePath, &volume); err != nil || volume.Spec.CSI.Driver != driver {
		return err
	}
	var mebibytes int64
	if _, err := fmt.Sscanf(c.Spec.Resources.Requests.Storage, "%dMi", &mebibytes); err != nil {
		return fmt.Errorf("the size of %s: %w", c.Metadata.Name, err)
	}
	var secret struct{ Data map[string][]byte }
	ref := volume.Spec.CSI.ControllerExpandSecretRef
	if err := api.get("/api/v1/namespaces/"+ref.Namespace+"/secrets/"+ref.Name, &secret); err != nil {
		return err
	}
	request := &csi.ControllerExpandVolumeRequest{VolumeId: volume.Spec.CSI.VolumeHandle,
		CapacityRange: &csi.CapacityRange{RequiredBytes: mebibytes << 20}, Secrets: map[string]string{}}
	for key, value := range secret.Data {
		request.Secrets[key] = string(value)
	}
	response, err := controller.ControllerExpandVolume(context.Background(), request)
	if err != nil {
		return err
	}
	capacity := fmt.Sprintf(`{"capacity": {"storage": "%dMi"}}`, response.CapacityBytes>>20)
	if err := api.patch(volumePath, `{"spec": `+capacity+`}`); err != nil {
		return err
	}
	return api.patch("/api/v1/namespaces/"+c.Metadata.Namespace+"/persistentvolumeclaims/"+c.Metadata.Name+"/status", `{"status": `+capacity+`}`)
}
