package main

import (
	"errors"
	"io/fs"
	"net"
	"os"
	"path"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/types/known/emptypb"
)

// register tells the kubelet the driver's name, and the path of its socket on the machine. It serves
// the kubelet's service pluginregistration.Registration, whose only message with content is PluginInfo.
func register(socket, socketOnMachine string) error {
	_, name, err := dialDriver(socket)
	if err != nil {
		return err
	}
	var info []byte
	for i, value := range []string{"CSIPlugin", name, socketOnMachine, "1.0.0"} { // type, name, endpoint, version
		info = protowire.AppendString(protowire.AppendTag(info, protowire.Number(i+1), protowire.BytesType), value)
	}
	own := "/registration/" + name + "-reg.sock"
	if err := os.Remove(own); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	l, err := net.Listen("unix", own)
	if err != nil {
		return err
	}
	return grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
		if err := stream.RecvMsg(new(emptypb.Empty)); err != nil {
			return err
		}
		response := new(emptypb.Empty)
		if method, _ := grpc.MethodFromServerStream(stream); path.Base(method) == "GetInfo" {
			response.ProtoReflect().SetUnknown(info)
		}
		return stream.SendMsg(response)
	})).Serve(l)
}
