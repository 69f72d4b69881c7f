package cli

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/urfave/cli/v2"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/printable"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/term"
)

func fleetKubectl(s Streams) *cli.Command {
	return &cli.Command{
		Name:      "kubectl",
		Usage:     "run kubectl at one site, through the hub",
		ArgsUsage: "KUBECTL-ARGUMENT...",
		Description: "All other flags go to kubectl, and its exit code is passed on. The fleet client needs kubectl in PATH.\n\n" +
			"Examples:\n\n   atoll fleet kubectl --site store-0421 get pods -A\n" +
			"   atoll fleet kubectl --site store-0421 -n shop exec -it deployment/pos -- sh",
		Flags:           []cli.Flag{&cli.StringFlag{Name: "site", Usage: "name of the site; required"}, hubKubeconfigFlag()},
		SkipFlagParsing: true,
		HideHelpCommand: true,
		Action: func(c *cli.Context) error {
			args, err := takeKubectlFlags(c)
			if err != nil {
				return argument.Wrong(remedy.Wrap(err, "see `%s --help`", c.Command.HelpName))
			}
			if len(args) == 0 || args[0] == "--help" || args[0] == "-h" {
				cli.HelpPrinter(s.Out, cli.CommandHelpTemplate, c.Command)
				return nil
			}
			if !isSiteName(c.String("site")) {
				return argument.Wrong(remedy.Wrap(errors.New("name one site with --site"), "`atoll fleet site list` shows the sites"))
			}
			dir, err := os.MkdirTemp("", "atoll-kubectl-")
			if err != nil {
				return fmt.Errorf("write a kubeconfig for the site: %w", err)
			}
			defer func() { _ = os.RemoveAll(dir) }() // a leftover holds no secret
			kubeconfig := filepath.Join(dir, "kubeconfig")
			if err := writeSiteKubeconfig(c, kubeconfig); err != nil {
				return err
			}
			args, err = prepareDebug(c, s.Err, args)
			if err != nil {
				return err
			}
			return runKubectl(c, s, kubeconfig, args)
		},
	}
}

func isSiteName(name string) bool { return len(validation.IsDNS1123Subdomain(name)) == 0 }

// takeKubectlFlags sets the command's own flags, wherever they stand before "--", and returns kubectl's arguments.
func takeKubectlFlags(c *cli.Context) (rest []string, _ error) {
	args := c.Args().Slice()
	for ; len(args) > 0 && args[0] != "--"; args = args[1:] {
		name, value, attached := strings.Cut(args[0], "=")
		switch {
		case name != "--site" && name != "--kubeconfig":
			rest = append(rest, args[0])
			continue
		case name == "--site" && c.IsSet("site"):
			return nil, errors.New("--site is repeated, but kubectl reaches one site at a time")
		case !attached && len(args) == 1:
			return nil, fmt.Errorf("%s needs a value", name)
		case !attached:
			value, args = args[1], args[1:]
		}
		if err := c.Set(name[2:], value); err != nil {
			return nil, err
		}
	}
	if len(rest) == 0 && len(args) > 0 { // this "--" separates atoll's flags from kubectl's
		return args[1:], nil
	}
	return append(rest, args...), nil
}

func writeSiteKubeconfig(c *cli.Context, to string) error {
	login, err := hubFile(c)
	if err != nil {
		return err
	}
	site, err := sitesConfig(login, []string{c.String("site")}, "")
	if err != nil {
		return err
	}
	if err := clientcmd.ResolveConfigPaths(site, filepath.Dir(login)); err != nil {
		return err
	}
	return clientcmd.WriteToFile(*site, to)
}

// runKubectl uses a child process even in the full binary: kubectl exits the process on errors, before any cleanup.
func runKubectl(c *cli.Context, s Streams, kubeconfig string, args []string) error {
	binary, err := exec.LookPath("kubectl")
	if c.App.Command("kubectl") != nil {
		binary, err = os.Executable()
		args = append([]string{"kubectl"}, args...)
	}
	if err != nil {
		return remedy.Wrap(fmt.Errorf("find kubectl: %w", err), "install kubectl: the fleet client does not include it")
	}
	child := exec.CommandContext(c.Context, binary, args...)
	child.Env = append(os.Environ(), "KUBECONFIG="+kubeconfig)
	child.Stdin, child.Stdout, child.Stderr = s.In, printable.Raw(s.Out), printable.Raw(s.Err)
	child.Cancel = func() error { return child.Process.Signal(os.Interrupt) } // lets kubectl restore the terminal
	child.WaitDelay = 2 * time.Second
	err = child.Run()
	switch state := child.ProcessState; {
	case state == nil:
		return fmt.Errorf("start kubectl: %w", err)
	case state.Success():
		return nil
	default:
		return term.ExitCode(max(state.ExitCode(), 1))
	}
}
