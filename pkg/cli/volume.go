package cli

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/urfave/cli/v2"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/atollhq/atoll/pkg/argument"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/remedy"
	"github.com/atollhq/atoll/pkg/storage"
)

// resetWithin is for one volume: the pods of a node that has just gone are ended after a minute.
const resetWithin = 3 * time.Minute

func volumeCommand(s Streams) *cli.Command {
	return &cli.Command{
		Name:        "volume",
		Usage:       "manage the local volumes of this site",
		Subcommands: []*cli.Command{volumeReset(s)},
	}
}

func volumeReset(s Streams) *cli.Command {
	return &cli.Command{
		Name:      "reset",
		Usage:     "replace lost volumes with empty ones so that their pods can start",
		ArgsUsage: "[NAMESPACE/CLAIM ...]",
		Description: "Without arguments, resets the volumes of all nodes that no longer belong to the site, for example after a replacement.\n" +
			"Pods that use them are restarted. No data is deleted: if the old disk turns up, the volume's directory is still on it.\nSafe to interrupt and to repeat.\n\n" +
			"Examples:\n\n   sudo atoll volume reset\n   sudo atoll volume reset --yes\n   sudo atoll volume reset --yes shop/data-till-0",
		Flags: append([]cli.Flag{&cli.BoolFlag{Name: "yes", Usage: "confirm the change"}}, config.FlagsNamed("data-dir")...),
		Action: func(c *cli.Context) error {
			client, _, err := siteAPI(c)
			if err != nil {
				return err
			}
			volumes, err := volumesToReset(c.Context, client, c.Args().Slice())
			if err != nil {
				return err
			}
			if len(volumes) == 0 {
				fmt.Fprintln(s.Err, "No pod waits for a volume of a node that is gone.")
				return nil
			}
			for _, pv := range volumes {
				fmt.Fprintf(s.Out, "%s\t%s\n", storage.ClaimOf(&pv), storage.NodeOf(&pv))
			}
			if !c.Bool("yes") {
				return argument.Wrong(remedy.Wrap(errors.New("these claims would begin again with empty volumes; their old contents stay on the disk of the node listed with each"), "add --yes to do it"))
			}
			return resetVolumes(c.Context, s, client, volumes)
		},
	}
}

// volumesToReset are those of the claims that were named, or else all that are lost.
func volumesToReset(ctx context.Context, client kubernetes.Interface, names []string) (volumes []corev1.PersistentVolume, err error) {
	if len(names) == 0 {
		return storage.Lost(ctx, client)
	}
	for _, name := range names {
		pv, err := storage.VolumeOfClaim(ctx, client, name)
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
		err := storage.Reset(within, client, pv)
		cancel()
		if err == nil {
			fmt.Fprintf(s.Err, "%s begins with an empty volume.\n", storage.ClaimOf(&pv))
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}
