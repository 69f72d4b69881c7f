package backup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"filippo.io/age"
	clientv3 "go.etcd.io/etcd/client/v3"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/utils/ptr"

	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/contract/volume/expendable"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/backup/snapshot"
)

// KV implements sitebackup.KV.
type KV struct{ Client *clientv3.Client }

const kvPrefix = "/atoll/backups/"

// Get implements sitebackup.KV.
func (kv KV) Get(ctx context.Context, key string, stale bool) ([]byte, error) {
	var options []clientv3.OpOption
	if stale {
		options = append(options, clientv3.WithSerializable())
	}
	got, err := kv.Client.Get(ctx, kvPrefix+key, options...)
	if err != nil || len(got.Kvs) == 0 {
		return nil, err
	}
	return got.Kvs[0].Value, nil
}

// Put implements sitebackup.KV.
func (kv KV) Put(ctx context.Context, key string, value []byte) error {
	_, err := kv.Client.Put(ctx, kvPrefix+key, string(value))
	return err
}

// Delete implements sitebackup.KV.
func (kv KV) Delete(ctx context.Context, key string) error {
	_, err := kv.Client.Delete(ctx, kvPrefix+key)
	return err
}

// Claims implements sitebackup.Claims.
type Claims struct {
	Lister  kubernetes.Interface // may list PersistentVolumes and StorageClasses
	Creator kubernetes.Interface // may read and create claims, and list workloads
}

// Bound implements sitebackup.Claims.
func (c Claims) Bound(ctx context.Context) (replicated, others []string, err error) {
	volumes, err := c.Lister.CoreV1().PersistentVolumes().List(ctx, metav1.ListOptions{})
	if err != nil {
		return nil, nil, err
	}
	// A backup does not wait for this: without it, the note on local claims only names too many.
	known, _ := expendable.Reader{Core: c.Creator.CoreV1(), Apps: c.Creator.AppsV1()}.Read(ctx)
	for _, pv := range volumes.Items {
		switch claim := pv.Spec.ClaimRef; {
		case claim == nil || pv.Status.Phase != corev1.VolumeBound:
		case pv.Spec.CSI != nil && pv.Spec.CSI.Driver == api.DriverName:
			replicated = append(replicated, claim.Namespace+"/"+claim.Name)
		case !slices.Contains(known.Expendable, claim.Namespace+"/"+claim.Name):
			others = append(others, claim.Namespace+"/"+claim.Name)
		}
	}
	slices.Sort(others)
	return replicated, others, nil
}

// ClassFor implements sitebackup.Claims. Another driver's class is never chosen, because its volume would be empty.
func (c Claims) ClassFor(ctx context.Context, namespace, claim, wanted string) (string, error) {
	classes, err := c.Lister.StorageV1().StorageClasses().List(ctx, metav1.ListOptions{})
	if err != nil {
		return "", fmt.Errorf("list the storage classes: %w", err)
	}
	fits := func(name string) bool {
		return slices.ContainsFunc(classes.Items, func(sc storagev1.StorageClass) bool { return sc.Name == name && sc.Provisioner == api.DriverName })
	}
	if fits(wanted) {
		return wanted, nil
	} else if wanted != "" {
		return "", remedy.Wrap(fmt.Errorf("there is no class %q with the provisioner %s", wanted, api.DriverName), "atoll kubectl get storageclasses")
	}
	switch original, err := c.Creator.CoreV1().PersistentVolumeClaims(namespace).Get(ctx, claim, metav1.GetOptions{}); {
	case err == nil && fits(ptr.Deref(original.Spec.StorageClassName, "")):
		return *original.Spec.StorageClassName, nil
	case err != nil && !apierrors.IsNotFound(err):
		return "", fmt.Errorf("read claim %s/%s: %w", namespace, claim, err)
	}
	return api.ClassName, nil
}

// Create implements sitebackup.Claims.
func (c Claims) Create(ctx context.Context, namespace, name, class string, sizeBytes int64, annotations map[string]string) error {
	_, err := c.Creator.CoreV1().PersistentVolumeClaims(namespace).Create(ctx, &corev1.PersistentVolumeClaim{
		ObjectMeta: metav1.ObjectMeta{Name: name, Annotations: annotations},
		Spec: corev1.PersistentVolumeClaimSpec{
			StorageClassName: &class, AccessModes: []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOnce},
			Resources: corev1.VolumeResourceRequirements{
				Requests: corev1.ResourceList{corev1.ResourceStorage: *resource.NewQuantity(sizeBytes, resource.BinarySI)},
			},
		},
	}, metav1.CreateOptions{})
	if apierrors.IsAlreadyExists(err) {
		return remedy.Wrap(fmt.Errorf("claim %s/%s exists", namespace, name), "choose another name, or replace its content with --replace")
	}
	return err
}

// SiteKey returns the key that all servers of the site share.
func SiteKey(ctx context.Context, client *clientv3.Client, dataDir string) (*age.X25519Identity, error) {
	if _, err := snapshot.ShareKey(ctx, client, dataDir); err != nil {
		return nil, err
	}
	// The snapshot scheduler may have been making a key at the same moment; the file has the one that counts.
	key, err := snapshot.LoadKey(filepath.Join(dataDir, snapshot.KeyFile))
	return key.Identity, err
}

// SnapshotFile makes a snapshot in the maker's directory, and returns it open with the directory removed. The site's
// own key opens it too, as it opens the volume backups that the snapshot goes with.
func SnapshotFile(ctx context.Context, maker snapshot.Maker, recipients []age.Recipient) (*os.File, error) {
	key, err := snapshot.LoadKey(filepath.Join(maker.DataDir, snapshot.KeyFile))
	if err != nil {
		return nil, err
	}
	maker.Recipients = append(slices.Clone(recipients), key.Identity.Recipient())
	header, err := maker.Save(ctx, "backup")
	var file *os.File
	if err == nil {
		file, err = os.Open(filepath.Join(maker.Folder.Dir, header.Name+snapshot.Extension))
	}
	if err = errors.Join(err, os.RemoveAll(maker.Folder.Dir)); err != nil && file != nil {
		return nil, errors.Join(err, file.Close())
	}
	return file, err
}
