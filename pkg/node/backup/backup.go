// Package backup connects package snapshot to a server: it parses the snapshot settings and copies snapshots between
// the servers of a site.
package backup

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"os"

	"filippo.io/age"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/s3"
	"github.com/atollhq/atoll/pkg/backup/snapshot"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/network/egress"
)

// Plan is the parsed snapshot configuration.
type Plan struct {
	Schedule   snapshot.Schedule
	Recipients []age.Recipient
	Bucket     *snapshot.Bucket // nil if none is configured
}

// NewPlan parses the snapshot settings of cfg.
func NewPlan(cfg config.Config, policy func() egress.Policy) (p Plan, err error) {
	if !cfg.DisableSnapshots {
		if p.Schedule, err = snapshot.ParseSchedule(cfg.SnapshotSchedule); err != nil {
			return p, err
		}
	}
	if p.Recipients, err = snapshot.ParseRecipients(cfg.SnapshotRecipients); err != nil || cfg.SnapshotS3 == "" {
		return p, err
	}
	p.Bucket, err = newBucket(cfg, policy)
	return p, err
}

// S3 returns how to reach the bucket, or nil if none is configured.
func (p Plan) S3() *s3.Config {
	b := p.Bucket
	if b == nil {
		return nil
	}
	return &s3.Config{
		URL: b.URL.String(), Region: b.Region, VirtualHost: b.VirtualHost, Transport: b.Client.Transport, Setting: "snapshot-s3",
		Keys: func() (s3.Keys, error) { return s3.ReadKeys(b.KeysFile) },
	}
}

// newBucket returns the S3 bucket for off-site copies.
func newBucket(cfg config.Config, policy func() egress.Policy) (*snapshot.Bucket, error) {
	transport := http.DefaultTransport.(*http.Transport).Clone() //nolint:forcetypeassert // net/http guarantees the type
	if cfg.SnapshotS3CAFile != "" {
		text, err := os.ReadFile(cfg.SnapshotS3CAFile)
		roots := x509.NewCertPool()
		if err == nil && !roots.AppendCertsFromPEM(text) {
			err = errors.New("no certificate is in it")
		}
		if err != nil {
			return nil, remedy.Wrap(fmt.Errorf("read the CA of the bucket's endpoint: %w", err), "name a file of certificates (PEM) in snapshot-s3-ca-file")
		}
		transport.TLSClientConfig = &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12}
	}
	bucket, err := snapshot.NewBucket(cfg.SnapshotS3, cfg.SnapshotS3Region, func() (snapshot.Keys, error) { return snapshot.ReadKeys(cfg.SnapshotS3Keys) }, transport)
	if err != nil {
		return nil, err
	}
	bucket.KeysFile, bucket.VirtualHost = cfg.SnapshotS3Keys, cfg.SnapshotS3VirtualHost
	bucket.Client.Transport = &egress.Transport{Policy: policy, Base: transport}
	return bucket, nil
}
