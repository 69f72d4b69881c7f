package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"

	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const (
	plainHost   = "plain.example"
	secureHost  = "localhost" // wrk takes the SNI from the URL, so the name must resolve
	backendPort = 9000
	// backendBodyBytes is the size of a small JSON answer.
	backendBodyBytes = 1024
)

// subject is one proxy, and what has been measured of it.
type subject struct {
	name                string
	httpPort, httpsPort int
	addRoute            func(ctx context.Context, host string) error
	pids                func() ([]int, error)

	http, https []load
	routeMillis []float64
	residentMiB float64
}

// start returns atoll, Traefik and nginx, each with a route for plainHost and secureHost.
func (b *bench) start(ctx context.Context) ([]*subject, error) {
	if err := b.startNode(ctx); err != nil {
		return nil, err
	}
	backend := fmt.Sprintf(`server { listen %d; location / { return 200 "%s"; } }`, backendPort, strings.Repeat("x", backendBodyBytes))
	if _, err := b.startNginx(ctx, "backend", "1", backend); err != nil {
		return nil, err
	}
	traefik, err := b.traefikSubject(ctx)
	if err != nil {
		return nil, err
	}
	nginx, err := b.nginxSubject(ctx)
	if err != nil {
		return nil, err
	}
	subjects := []*subject{b.atollSubject(), traefik, nginx}
	for _, s := range subjects {
		for _, host := range []string{secureHost, plainHost} {
			if err := s.addRoute(ctx, host); err != nil {
				return nil, err
			}
		}
	}
	for _, s := range subjects {
		if err := b.awaitRoute(ctx, s, plainHost); err != nil {
			return nil, err
		}
	}
	return subjects, nil
}

func (b *bench) atollSubject() *subject {
	return &subject{
		name: "atoll", httpPort: 80, httpsPort: 443,
		addRoute: func(ctx context.Context, host string) error { return b.createIngress(ctx, "atoll", host) },
		pids: func() ([]int, error) {
			pids, err := b.node.Processes()
			return slices.DeleteFunc(pids, func(pid int) bool {
				name, _ := os.ReadFile(fmt.Sprintf("/proc/%d/comm", pid))
				return string(name) != "atoll-ingress\n"
			}), err
		},
	}
}

func (b *bench) traefikSubject(ctx context.Context) (*subject, error) {
	process, err := b.startPeer(ctx, "traefik", b.traefik,
		"--entrypoints.web.address=:8080", "--entrypoints.websecure.address=:8443", "--entrypoints.websecure.http.tls=true",
		"--providers.kubernetesingress.ingressclass=peer-traefik", "--global.checknewversion=false", "--global.sendanonymoususage=false")
	return &subject{
		name: "Traefik " + version(b.traefik, "version"), httpPort: 8080, httpsPort: 8443,
		addRoute: func(ctx context.Context, host string) error { return b.createIngress(ctx, "peer-traefik", host) },
		pids:     func() ([]int, error) { return []int{process.Pid}, nil },
	}, err
}

func (b *bench) createIngress(ctx context.Context, class, host string) error {
	service := &networkingv1.IngressServiceBackend{Name: "backend", Port: networkingv1.ServiceBackendPort{Number: 80}}
	paths := []networkingv1.HTTPIngressPath{
		{Path: "/", PathType: new(networkingv1.PathTypePrefix), Backend: networkingv1.IngressBackend{Service: service}},
	}
	rule := networkingv1.IngressRule{Host: host}
	rule.HTTP = &networkingv1.HTTPIngressRuleValue{Paths: paths}
	ingress := &networkingv1.Ingress{
		ObjectMeta: metav1.ObjectMeta{Name: class + "." + host},
		Spec:       networkingv1.IngressSpec{IngressClassName: &class, Rules: []networkingv1.IngressRule{rule}},
	}
	if host == secureHost {
		ingress.Spec.TLS = []networkingv1.IngressTLS{{Hosts: []string{host}, SecretName: "tls"}}
	}
	_, err := b.api.NetworkingV1().Ingresses("default").Create(ctx, ingress, metav1.CreateOptions{})
	return err
}

// nginxProxy sets the same forwarded headers as the other two proxies.
const nginxProxy = `upstream backend { server %s:%d; keepalive 256; keepalive_requests 100000000; }
ssl_certificate tls.crt; ssl_certificate_key tls.key; ssl_protocols TLSv1.3; ssl_conf_command Ciphersuites TLS_AES_128_GCM_SHA256;
proxy_http_version 1.1; proxy_set_header Connection ""; proxy_set_header Host $host;
proxy_set_header X-Real-IP $remote_addr; proxy_set_header X-Forwarded-For $remote_addr;
proxy_set_header X-Forwarded-Host $host; proxy_set_header X-Forwarded-Proto $scheme; proxy_set_header X-Forwarded-Port $server_port;
server { listen 8081 default_server; listen 8444 ssl default_server; return 404; }
`

func (b *bench) nginxSubject(ctx context.Context) (*subject, error) {
	servers := fmt.Sprintf(nginxProxy, b.node.Address(), backendPort)
	master, err := b.startNginx(ctx, "nginx", "auto", servers)
	s := &subject{name: "nginx " + version(b.nginx, "-v"), httpPort: 8081, httpsPort: 8444}
	s.addRoute = func(_ context.Context, host string) error {
		servers += "server { listen 8081; listen 8444 ssl; server_name " + host + "; location / { proxy_pass http://backend; } }\n"
		if err := b.writeNginx("nginx", "auto", servers); err != nil {
			return err
		}
		return master.Signal(syscall.SIGHUP)
	}
	s.pids = func() ([]int, error) {
		children, err := os.ReadFile(fmt.Sprintf("/proc/%d/task/%[1]d/children", master.Pid))
		pids := []int{master.Pid}
		for field := range strings.FieldsSeq(string(children)) {
			pid, _ := strconv.Atoi(field)
			pids = append(pids, pid)
		}
		return pids, err
	}
	if err == nil { // SIGHUP ends an nginx that is still starting
		err = poll(ctx, func() error { return b.expect(ctx, s, plainHost, 404) })
	}
	return s, err
}

func (b *bench) writeNginx(name, workers, servers string) error {
	return b.write(name+".conf", fmt.Sprintf(`daemon off; user root; pid %s.pid; worker_processes %s;
events { worker_connections 4096; }
http {
access_log off; keepalive_requests 100000000;
client_body_temp_path tmp; proxy_temp_path tmp; fastcgi_temp_path tmp; uwsgi_temp_path tmp; scgi_temp_path tmp;
%s
}
`, name, workers, servers))
}

func (b *bench) startNginx(ctx context.Context, name, workers, servers string) (*os.Process, error) {
	if err := b.writeNginx(name, workers, servers); err != nil {
		return nil, err
	}
	return b.startPeer(ctx, name, b.nginx, "-p", b.dir, "-c", filepath.Join(b.dir, name+".conf"), "-e", "stderr")
}

func version(argv ...string) string {
	out, _ := exec.Command(argv[0], argv[1:]...).CombinedOutput()
	return regexp.MustCompile(`\d+\.\d+\.\d+`).FindString(string(out))
}
