package main

import (
	"context"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"time"

	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/certtest"
	"github.com/atollhq/atoll/tests/lab"
)

// bench is one lab node. The peers, the backend and wrk run in the node's network namespace, so that all three proxies
// have the same path to the client and to the backend.
type bench struct {
	options
	dir        string // configuration and logs of the peers
	lab        *lab.Lab
	node       *lab.Node
	namespace  string // the path of the node's network namespace
	kubeconfig string
	api        kubernetes.Interface
	client     *http.Client
	peers      []*exec.Cmd
}

func newBench(ctx context.Context, o options) (*bench, error) {
	root, err := lab.Repository()
	if err != nil {
		return nil, err
	}
	b := &bench{options: o, dir: filepath.Join(root, "out", "bench", "ingress-run")}
	if err := errors.Join(os.RemoveAll(b.dir), os.MkdirAll(b.dir, 0o700)); err != nil {
		return nil, err
	}
	b.lab, err = lab.Create(ctx, lab.Options{
		Dir: filepath.Join(root, "out", "bench", "lab"), ID: lab.AnyID, Binary: o.atoll,
		Command: filepath.Join(root, "out", "bin", "lab"), Images: []string{}, Bound: true,
	})
	if err != nil {
		return nil, err
	}
	b.node = b.lab.Site(1).Node(1)
	b.client = &http.Client{Transport: &http.Transport{DialContext: b.node.Dial}, Timeout: 10 * time.Second}
	return b, nil
}

// startNode returns when the node is Ready and has the backend's Service and the certificate.
func (b *bench) startNode(ctx context.Context) (err error) {
	if err := b.lab.Up(ctx); err != nil {
		return err
	}
	pids, err := b.node.Processes()
	if err != nil || len(pids) == 0 {
		return errors.Join(errors.New("find the node's processes"), err)
	}
	b.namespace = "/proc/" + strconv.Itoa(pids[0]) + "/ns/net"
	if b.kubeconfig, err = b.lab.Site(1).Kubeconfig(); err != nil {
		return err
	}
	config, err := clientcmd.BuildConfigFromFlags("", b.kubeconfig)
	if err != nil {
		return err
	}
	config.QPS = -1
	if b.api, err = kubernetes.NewForConfig(config); err != nil {
		return err
	}
	pair := certtest.Issue(nil, "", x509.Certificate{DNSNames: []string{secureHost}})
	if err := errors.Join(b.write("tls.crt", string(pair.CertPEM)), b.write("tls.key", string(pair.KeyPEM))); err != nil {
		return err
	}
	encode := base64.StdEncoding.EncodeToString
	objects := fmt.Sprintf(sharedObjects, backendPort, b.node.Address(), encode(pair.CertPEM), encode(pair.KeyPEM))
	_, err = b.node.ExecInput(ctx, []byte(objects), "atoll", "kubectl", "apply", "-f", "-")
	return err
}

const sharedObjects = `apiVersion: v1
kind: Service
metadata: {name: backend}
spec: {ports: [{name: http, port: 80}]}
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: backend, labels: {kubernetes.io/service-name: backend}}
addressType: IPv4
ports: [{name: http, port: %d}]
endpoints: [{addresses: [%s], conditions: {ready: true, serving: true}}]
---
apiVersion: v1
kind: Secret
metadata: {name: tls}
type: kubernetes.io/tls
data: {tls.crt: %s, tls.key: %s}
---
apiVersion: networking.k8s.io/v1
kind: IngressClass
metadata: {name: peer-traefik}
spec: {controller: traefik.io/ingress-controller}
`

// write is atomic, because nginx may still be reading its configuration for the previous route.
func (b *bench) write(name, content string) error {
	return atomicfile.Write(filepath.Join(b.dir, name), []byte(content), 0o600)
}

// inNode prepares a command of the host in the node's network namespace.
func (b *bench) inNode(ctx context.Context, argv ...string) *exec.Cmd {
	return exec.CommandContext(ctx, "nsenter", append([]string{"--net=" + b.namespace, "--"}, argv...)...)
}

// startPeer runs a server until close, and returns its process.
func (b *bench) startPeer(ctx context.Context, name string, argv ...string) (*os.Process, error) {
	log, err := os.Create(filepath.Join(b.dir, name+".log"))
	if err != nil {
		return nil, err
	}
	defer log.Close()
	cmd := b.inNode(context.WithoutCancel(ctx), argv...) // a killed nginx would leave its workers behind
	cmd.Env, cmd.Stdout, cmd.Stderr = []string{"KUBECONFIG=" + b.kubeconfig}, log, log
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("start %s: %w", name, err)
	}
	b.peers = append(b.peers, cmd)
	return cmd.Process, nil
}

func (b *bench) close(ctx context.Context) error {
	b.client.CloseIdleConnections()
	for _, peer := range b.peers {
		_ = peer.Process.Signal(syscall.SIGTERM)
		_ = peer.Wait()
	}
	return b.lab.Down(ctx)
}
