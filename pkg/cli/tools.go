package cli

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/urfave/cli/v2"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
	"k8s.io/component-base/logs"
	kubectl "k8s.io/kubectl/pkg/cmd"
	cmdutil "k8s.io/kubectl/pkg/cmd/util"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/formation"
	"github.com/atollhq/atoll/pkg/node"
	"github.com/atollhq/atoll/pkg/runtime/containerd"
	"github.com/atollhq/atoll/pkg/upgrade"
)

// kubectlCommand is upstream's kubectl. Without a kubeconfig of the caller's it uses the one of this server.
func kubectlCommand(s Streams) *cli.Command {
	return &cli.Command{
		Name:            "kubectl",
		Usage:           "run kubectl against this site's Kubernetes API",
		SkipFlagParsing: true,
		Action: func(c *cli.Context) error {
			// Most of kubectl's requests ignore the context, so while main catches these signals, nothing would end them.
			signal.Reset(syscall.SIGINT, syscall.SIGTERM)
			// kubectl reads os.Args and the environment itself.
			args := c.Args().Slice()
			os.Args = append([]string{"kubectl"}, args...)
			if os.Getenv("KUBECONFIG") == "" {
				places, wrong := placesOf(c)
				file := places.Kubeconfig
				if _, err := os.Stat(file); err == nil {
					if err := os.Setenv("KUBECONFIG", file); err != nil {
						return err
					}
					if url := anyServer(file, args); url != "" {
						if wrong == nil {
							url = orAnother(c.Context, s.Err, url, file, places.DataDir)
						}
						args = append([]string{"--server=" + url}, args...)
					}
				} else {
					cmdutil.BehaviorOnFatal(func(text string, code int) { endWithout(s.Err, file, text, code) })
				}
			}
			cmd := kubectl.NewDefaultKubectlCommand()
			logs.AddFlags(cmd.PersistentFlags()) // -v, which kubectl's own main adds
			cmd.SetContext(c.Context)
			cmd.SetArgs(args) // only now: what is no command of kubectl was a plugin, and is through
			if err := cmd.ExecuteContext(c.Context); err != nil {
				os.Exit(1) // kubectl has said what was wrong
			}
			return nil
		},
	}
}

// endWithout ends a kubectl that was given no kubeconfig. It has looked for a server on this machine then, at a port that no server of ours has.
func endWithout(says io.Writer, kubeconfig, text string, code int) {
	if strings.Contains(text, "localhost:8080") {
		remedy.Fprint(says, remedy.Wrap(fmt.Errorf("there is no %s: servers write it, agents have none", kubeconfig), "run this on a server of the site, once atoll has started there"))
	} else if text != "" {
		fmt.Fprintln(says, strings.TrimSuffix(text, "\n"))
	}
	os.Exit(code)
}

// anyServer is the URL at which kubectl reaches an API server of the site that is well, or "". The file names that of this machine, because people copy
// it to others; here it may be the one that is down. Whoever says himself where to go, goes there.
func anyServer(kubeconfig string, args []string) string {
	for _, arg := range args {
		name, _, _ := strings.Cut(arg, "=")
		if slices.Contains([]string{"-s", "--server", "--kubeconfig", "--context", "--cluster"}, name) {
			return ""
		}
	}
	client, err := clientcmd.BuildConfigFromFlags("", kubeconfig)
	if err != nil {
		return "" // kubectl says what is wrong with it
	}
	_, port, _ := net.SplitHostPort(strings.TrimPrefix(client.Host, "https://"))
	https, err := strconv.Atoi(port)
	if err != nil {
		return ""
	}
	return config.ProxyURL(https)
}

// orAnother is url, which this node answers, or while it does not the API of another server: before a recovery, with atoll stopped, people have to
// see what the others know.
func orAnother(ctx context.Context, says io.Writer, url, kubeconfig, dataDir string) string {
	if conn, err := net.DialTimeout("tcp", strings.TrimPrefix(url, "https://"), time.Second); err == nil {
		conn.Close()
		return url
	}
	for _, p := range formation.OtherServers(dataDir) {
		for _, at := range p.Places {
			if other := "https://" + at.String(); answers(ctx, kubeconfig, other) {
				fmt.Fprintf(says, "The API of this machine does not run (see `atoll status`). Asking %s at %s.\n", p.Name, at)
				return other
			}
		}
	}
	fmt.Fprintln(says, "The API of this machine does not run (see `atoll status`), and no other server of the site answers.")
	return url
}

// answers tells whether an API server of the site is at a URL. One without a majority counts: it can be read.
func answers(ctx context.Context, kubeconfig, url string) bool {
	cfg, err := clientcmd.BuildConfigFromFlags(url, kubeconfig)
	if err != nil {
		return false
	}
	cfg.Timeout = 2 * time.Second
	client, err := rest.HTTPClientFor(cfg)
	if err != nil {
		return false
	}
	defer client.CloseIdleConnections()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url+"/version", nil)
	if err != nil {
		return false
	}
	response, err := client.Do(request)
	if err != nil {
		return false
	}
	defer response.Body.Close()
	return response.StatusCode == http.StatusOK
}

func ctrCommand() *cli.Command {
	return &cli.Command{
		Name:            "ctr",
		Usage:           "run ctr against this node's containerd",
		SkipFlagParsing: true,
		Action: func(c *cli.Context) error {
			return containerd.Ctr(c.Context, node.ContainerdSocket, c.Args().Slice())
		},
	}
}

// guardCommand is the old program beside a new one that is on trial.
func guardCommand() *cli.Command {
	return &cli.Command{
		Name:            upgrade.GuardCommand,
		Hidden:          true,
		SkipFlagParsing: true,
		Action:          func(c *cli.Context) error { return node.GuardUpgrade(c.Args().Slice()) },
	}
}

// containerdCommand is the child process that a node starts.
func containerdCommand() *cli.Command {
	return &cli.Command{
		Name:            "containerd",
		Hidden:          true,
		SkipFlagParsing: true,
		Action: func(c *cli.Context) error {
			return containerd.Main(c.Context, append([]string{"containerd"}, c.Args().Slice()...))
		},
	}
}
