package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"github.com/urfave/cli/v2"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/pkg/argument"
	"github.com/atollhq/atoll/pkg/remedy"
)

// hubFlags adds the flags of every command that contacts a hub.
func hubFlags(more ...cli.Flag) []cli.Flag {
	return append(more, &cli.StringFlag{Name: "kubeconfig", Usage: "kubeconfig file for the hub", EnvVars: []string{"ATOLL_FLEET_KUBECONFIG"}})
}

// loginFile is the kubeconfig that `atoll fleet login` writes.
func loginFile() (string, error) {
	dir, err := os.UserConfigDir()
	if err != nil {
		return "", remedy.Wrap(fmt.Errorf("find the user's configuration directory: %w", err), "set HOME, or name a kubeconfig with --kubeconfig")
	}
	return filepath.Join(dir, "atoll", "hub.kubeconfig"), nil
}

// hubClient calls the hub's Kubernetes API and its other routes.
type hubClient struct {
	config  *rest.Config
	http    *http.Client
	objects dynamic.Interface
}

const hubTimeout = 30 * time.Second

// connectHub finds the hub: --kubeconfig, the login, or a hub on this machine.
func connectHub(c *cli.Context) (*hubClient, error) {
	path, err := hubFile(c)
	if err != nil {
		return nil, err
	}
	return connectFile(path)
}

// hubFile is the kubeconfig of the hub.
func hubFile(c *cli.Context) (string, error) {
	path := c.String("kubeconfig")
	if path == "" {
		login, err := loginFile()
		if err == nil {
			if _, err := os.Stat(login); err == nil {
				path = login
			}
		}
	}
	const local = "/var/lib/atoll-hub/admin.kubeconfig"
	if path == "" {
		if _, err := os.Stat(local); err == nil {
			path = local
		}
	}
	if path == "" {
		return "", argument.Wrong(remedy.Wrap(errors.New("no hub is known"), "log in with `atoll fleet login https://hub.example --token TOKEN`, or name a kubeconfig with --kubeconfig"))
	}
	return filepath.Abs(path)
}

func connectFile(path string) (*hubClient, error) {
	config, err := clientcmd.BuildConfigFromFlags("", path)
	if err != nil {
		return nil, remedy.Wrap(fmt.Errorf("read %s: %w", path, err), "log in again with `atoll fleet login`")
	}
	config.QPS, config.Burst = 100, 200 // a list of 100,000 sites is 200 pages
	config.Timeout = hubTimeout
	client, err := rest.HTTPClientFor(config)
	if err != nil {
		return nil, err
	}
	objects, err := dynamic.NewForConfigAndClient(config, client)
	if err != nil {
		return nil, err
	}
	return &hubClient{config, client, objects}, nil
}

// do calls a route of the hub outside its Kubernetes API. in and out may be nil.
func (h *hubClient) do(ctx context.Context, method, path string, in, out any) error {
	var body io.Reader
	if in != nil {
		data, err := json.Marshal(in)
		if err != nil {
			return err
		}
		body = bytes.NewReader(data)
	}
	r, err := http.NewRequestWithContext(ctx, method, h.config.Host+path, body)
	if err != nil {
		return err
	}
	answer, err := h.http.Do(r)
	if err != nil {
		return remedy.Wrap(fmt.Errorf("contact the hub: %w", err), "check that %s can be reached from here", h.config.Host)
	}
	defer answer.Body.Close()
	data, err := io.ReadAll(io.LimitReader(answer.Body, 64<<20))
	if err != nil {
		return fmt.Errorf("read the hub's answer: %w", err)
	}
	if answer.StatusCode >= 300 {
		var p wire.Problem
		if json.Unmarshal(data, &p) != nil || p.Detail == "" {
			return fmt.Errorf("the hub answers %s", answer.Status)
		}
		if p.Remedy != "" {
			return remedy.Wrap(errors.New(p.Detail), "%s", p.Remedy)
		}
		return errors.New(p.Detail)
	}
	if out == nil {
		return nil
	}
	if err := json.Unmarshal(data, out); err != nil {
		return fmt.Errorf("read the hub's answer: %w", err)
	}
	return nil
}
