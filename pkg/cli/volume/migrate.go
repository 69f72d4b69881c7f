package volume

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/urfave/cli/v2"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"

	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/volume/claims"
	"github.com/atollhq/atoll/pkg/volume/migrate"
)

func (v Commands) migrate() *cli.Command {
	return &cli.Command{
		Name:      "migrate",
		Usage:     "move a local-path claim to a replicated volume, under the same claim name",
		ArgsUsage: "NAMESPACE/CLAIM",
		Description: "The directory is copied while the app runs. The pods that use the claim stop for the last changes, and then start\n" +
			"on the new volume. The old directory is kept until you delete it. The server that holds the directory does the work\n" +
			"and resumes it after a restart, so this command is safe to interrupt; run it again to see the outcome.\n\n" +
			"Example:\n\n   sudo atoll volume migrate shop/data-ledger-0 --yes",
		Flags: append([]cli.Flag{
			&cli.StringFlag{Name: "class", Usage: "StorageClass of the new volume (default: " + api.AutomaticClass + ", or " + api.ClassName + " at a site without it)"}, yesFlag(),
		}, config.FlagsNamed("data-dir")...),
		Action: func(c *cli.Context) error {
			namespace, name, _ := strings.Cut(c.Args().First(), "/")
			if c.NArg() != 1 || namespace == "" || name == "" {
				return argument.Wrong(remedy.Wrap(errors.New("name one claim as NAMESPACE/CLAIM"), "`atoll kubectl get pvc -A` shows them"))
			}
			if _, err := v.Server.List(c.Context); err != nil {
				return err
			}
			client, err := v.API(c)
			if err != nil {
				return err
			}
			m := migration{Commands: v, client: client, claim: types.NamespacedName{Namespace: namespace, Name: name}}
			old, err := m.oldVolume(c.Context)
			if err != nil {
				return err
			}
			if old.Annotations[migrate.MigratedTo] == "" && old.Annotations[claims.MigrationPlan] == "" {
				if err := m.request(c, old); err != nil {
					return err
				}
			}
			return m.follow(c.Context, old.Name)
		},
	}
}

type migration struct {
	Commands
	client kubernetes.Interface
	claim  types.NamespacedName
}

// oldVolume finds the local volume that the claim has, is leaving or has left.
func (m migration) oldVolume(ctx context.Context) (*corev1.PersistentVolume, error) {
	list, err := m.client.CoreV1().PersistentVolumes().List(ctx, metav1.ListOptions{})
	if err != nil {
		return nil, fmt.Errorf("list volumes: %w", err)
	}
	claim, err := m.client.CoreV1().PersistentVolumeClaims(m.claim.Namespace).Get(ctx, m.claim.Name, metav1.GetOptions{})
	for i, pv := range list.Items {
		ref := pv.Spec.ClaimRef
		if claims.LocalNode(&pv) == "" || ref == nil || ref.Namespace != m.claim.Namespace || ref.Name != m.claim.Name {
			continue
		}
		bound := err == nil && claim.Spec.VolumeName != ""
		if pv.Annotations[claims.MigrationPlan] != "" || (bound && (claim.Spec.VolumeName == pv.Name || claim.Spec.VolumeName == pv.Annotations[migrate.MigratedTo])) {
			return &list.Items[i], nil
		}
	}
	if err != nil {
		return nil, remedy.Wrap(fmt.Errorf("read the claim %s: %w", m.claim, err), "`atoll kubectl get pvc -A` shows the claims")
	}
	return nil, remedy.Wrap(fmt.Errorf("the claim %s has no local volume to move", m.claim), "`atoll volume list` shows the claims that are replicated already")
}

func (m migration) request(c *cli.Context, old *corev1.PersistentVolume) error {
	ctx, class := c.Context, c.String("class")
	if class == "" {
		class = api.AutomaticClass
		if _, err := m.client.StorageV1().StorageClasses().Get(ctx, class, metav1.GetOptions{}); apierrors.IsNotFound(err) {
			class = api.ClassName
		}
	}
	if found, err := m.client.StorageV1().StorageClasses().Get(ctx, class, metav1.GetOptions{}); err != nil || found.Provisioner != api.DriverName {
		return remedy.Wrap(errors.Join(fmt.Errorf("%q is not a class of replicated volumes", class), err), "`atoll kubectl get storageclass` shows those of %s", api.DriverName)
	}
	node, err := m.client.CoreV1().Nodes().Get(ctx, claims.LocalNode(old), metav1.GetOptions{})
	if err != nil {
		return remedy.Wrap(fmt.Errorf("find the node with the claim's directory: %w", err), "bring that node back")
	}
	if !claims.IsServer(node) {
		return remedy.Wrap(fmt.Errorf("the claim's directory is on the agent %s, and only servers can mount replicated volumes", node.Name),
			"create a replicated claim, and copy the data over the network with two pods or with `atoll kubectl cp`")
	}
	if err := confirm(c, "the pods that use %s would be stopped while the last changes of %s are copied on %s", m.claim, old.Spec.Local.Path, node.Name); err != nil {
		return err
	}
	_, err = m.client.CoreV1().PersistentVolumeClaims(m.claim.Namespace).Patch(ctx, m.claim.Name, types.MergePatchType,
		fmt.Appendf(nil, `{"metadata":{"annotations":{%q:%q,%q:null}}}`, claims.MigrateTo, class, migrate.Ordered), metav1.PatchOptions{})
	if err == nil && old.Annotations[migrate.Failed] != "" {
		_, err = m.client.CoreV1().PersistentVolumes().Patch(ctx, old.Name, types.MergePatchType,
			fmt.Appendf(nil, `{"metadata":{"annotations":{%q:null}}}`, migrate.Failed), metav1.PatchOptions{})
	}
	if err == nil {
		fmt.Fprintf(m.Err, "%s migrates the claim, and goes on if this command is interrupted.\n", node.Name)
	}
	return err
}

// follow shows the migration's events until it has ended. An API that does not answer is waited for.
func (m migration) follow(ctx context.Context, name string) error {
	began, shown := time.Now(), map[string]bool{}
	selector := fields.Set{"involvedObject.name": m.claim.Name, "source": api.DriverName}.String()
	for first := true; ; first = false {
		if events, err := m.client.CoreV1().Events(m.claim.Namespace).List(ctx, metav1.ListOptions{FieldSelector: selector}); err == nil {
			for _, e := range events.Items {
				if !shown[e.Name] && !first && (e.Reason == "Migrating" || e.Reason == "MigrationDelayed") {
					fmt.Fprintf(m.Err, "%5.1f s  %s\n", time.Since(began).Seconds(), e.Message)
				}
				shown[e.Name] = true
			}
		}
		old, err := m.client.CoreV1().PersistentVolumes().Get(ctx, name, metav1.GetOptions{})
		switch {
		case err != nil || old.Annotations[claims.MigrationPlan] != "":
		case old.Annotations[migrate.Failed] != "":
			return fmt.Errorf("%s keeps its local volume: %s", m.claim, old.Annotations[migrate.Failed])
		case old.Annotations[migrate.MigratedTo] != "":
			_, err := fmt.Fprintf(m.Err, "%s has a replicated volume. The old directory %s on %s is kept; when the app works, delete it with\n\n"+
				"   sudo atoll kubectl patch pv %s -p '{\"spec\":{\"persistentVolumeReclaimPolicy\":\"Delete\"}}'\n",
				m.claim, old.Spec.Local.Path, claims.LocalNode(old), old.Name)
			return err
		}
		if !retry.Sleep(ctx, 500*time.Millisecond) {
			return ctx.Err()
		}
	}
}
