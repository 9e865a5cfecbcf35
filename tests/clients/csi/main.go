// A CSI driver for tests. Its volumes are directories of the machine that runs all nodes of a dev cluster.
package main

import (
	"flag"
	"log"
	"net"
	"os"
	"path/filepath"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc"
)

const name = "directories.csi.example.com"

// serve listens on a socket, in the place of one that an earlier process has left.
func serve(socket string, register func(*grpc.Server)) error {
	if err := os.MkdirAll(filepath.Dir(socket), 0o755); err != nil {
		return err
	}
	os.Remove(socket)
	listener, err := net.Listen("unix", socket)
	if err != nil {
		return err
	}
	server := grpc.NewServer()
	register(server)
	return server.Serve(listener)
}

func main() {
	endpoint := flag.String("endpoint", "", "socket of the driver")
	node := flag.String("node", "", "name of the node")
	root := flag.String("root", "", "directory of volumes")
	flag.Parse()
	driver, err := newDriver(*root, *node)
	if err != nil {
		log.Fatal(err)
	}
	log.Fatal(serve(*endpoint, func(server *grpc.Server) {
		csi.RegisterIdentityServer(server, driver)
		csi.RegisterControllerServer(server, driver)
		csi.RegisterNodeServer(server, driver)
	}))
}
