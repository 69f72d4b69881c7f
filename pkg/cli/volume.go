package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/urfave/cli/v2"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/cli/volume"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/node"
	"github.com/atollhq/atoll/pkg/volume/admin"
	"github.com/atollhq/atoll/pkg/volume/localpath"
	"github.com/atollhq/atoll/pkg/volume/report"
)

// resetWithin is for one volume: the pods of a node that has just gone are ended after a minute.
const resetWithin = 3 * time.Minute

func volumeCommand(s Streams) *cli.Command {
	return &cli.Command{
		Name:        "volume",
		Usage:       "manage the volumes of this site",
		Subcommands: append(replicatedVolumes(s).All(), volumeReset(s)),
	}
}

func replicatedVolumes(s Streams) volume.Commands {
	return volume.Commands{In: s.In, Out: s.Out, Err: s.Err, Server: admin.Client{Socket: node.StatusSocket}, API: func(c *cli.Context) (kubernetes.Interface, error) {
		client, _, err := siteAPI(c)
		return client, err
	}}
}

func volumeReset(s Streams) *cli.Command {
	return &cli.Command{
		Name:      "reset",
		Usage:     "replace lost volumes with empty ones so that their pods can start",
		ArgsUsage: "[NAMESPACE/CLAIM ...]",
		Description: "Without arguments, resets the volumes of all nodes that no longer belong to the site, for example after a replacement,\n" +
			"and the replicated volumes of which no server has a copy.\n" +
			"Pods that use them are restarted. No data is deleted: if the old disk turns up, the volume's directory is still on it.\nSafe to interrupt and to repeat.\n\n" +
			"Examples:\n\n   sudo atoll volume reset\n   sudo atoll volume reset --yes\n   sudo atoll volume reset --yes shop/data-till-0",
		Flags: append([]cli.Flag{&cli.BoolFlag{Name: "yes", Usage: "confirm the change"}}, config.FlagsNamed("data-dir")...),
		Action: func(c *cli.Context) error {
			client, _, err := siteAPI(c)
			if err != nil {
				return err
			}
			commands := replicatedVolumes(s)
			known, err := commands.Known(c.Context)
			if err != nil {
				return err
			}
			replicated, names, err := volume.ToReset(known, c.Args().Slice())
			if err != nil {
				return err
			}
			var volumes []corev1.PersistentVolume
			if len(names) > 0 || !c.Args().Present() {
				if volumes, err = volumesToReset(c.Context, client, names); err != nil {
					return err
				}
			}
			if len(volumes)+len(replicated) == 0 {
				fmt.Fprintln(s.Err, "No pod waits for a volume of a node that is gone.")
				return nil
			}
			for _, pv := range volumes {
				fmt.Fprintf(s.Out, "%s\t%s\n", localpath.ClaimOf(&pv), localpath.NodeOf(&pv))
			}
			for _, v := range replicated {
				var nodes []string
				for _, c := range v.Copies {
					nodes = append(nodes, c.Node)
				}
				fmt.Fprintf(s.Out, "%s\t%s\n", report.NameOf(v), strings.Join(nodes, ","))
			}
			if !c.Bool("yes") {
				return argument.Wrong(remedy.Wrap(errors.New("these claims would begin again with empty volumes; their old contents stay on the disk of the node listed with each"), "add --yes to do it"))
			}
			return errors.Join(resetVolumes(c.Context, s, client, volumes), commands.Reset(c.Context, replicated))
		},
	}
}

// volumesToReset are those of the claims that were named, or else all that are lost.
func volumesToReset(ctx context.Context, client kubernetes.Interface, names []string) (volumes []corev1.PersistentVolume, err error) {
	if len(names) == 0 {
		return localpath.Lost(ctx, client)
	}
	for _, name := range names {
		pv, err := localpath.VolumeOfClaim(ctx, client, name)
		if err != nil {
			return nil, err
		}
		volumes = append(volumes, pv)
	}
	return volumes, nil
}

func resetVolumes(ctx context.Context, s Streams, client kubernetes.Interface, volumes []corev1.PersistentVolume) error {
	var errs []error
	for _, pv := range volumes {
		within, cancel := context.WithTimeout(ctx, resetWithin)
		err := localpath.Reset(within, client, pv)
		cancel()
		if err == nil {
			fmt.Fprintf(s.Err, "%s begins with an empty volume.\n", localpath.ClaimOf(&pv))
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}
