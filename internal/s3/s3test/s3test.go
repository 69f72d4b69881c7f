// Package s3test starts real S3 storage for tests.
package s3test

import (
	"fmt"
	"os/exec"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/pkg/network/porttest"
)

// The keys that the storage accepts, and its domain for virtual-host requests.
const (
	ID     = "shop"
	Secret = "only-for-this-test"
	Domain = "s3.test"
)

// Start runs SeaweedFS on loopback until the test ends, or skips the test if SeaweedFS is not installed. It returns the
// endpoint's URL and a client. The bucket "plain" exists, and the bucket "locked" with Object Lock.
func Start(t testing.TB) (endpoint string, admin *minio.Client) {
	t.Helper()
	weed, err := exec.LookPath("weed")
	if err != nil {
		t.Skip("needs weed of SeaweedFS in PATH; `scripts/soak registry` installs it")
	}
	address := porttest.Reserve(t)
	server := exec.CommandContext(t.Context(), weed, "server", "-s3", "-dir=.", "-ip=127.0.0.1", "-ip.bind=127.0.0.1",
		"-master.telemetry=false", "-master.volumeSizeLimitMB=64", "-volume.max=64", "-s3.port.iceberg=0",
		"-s3.domainName="+Domain, fmt.Sprintf("-s3.port=%d", address.Port()))
	for _, port := range []string{"master.port", "master.port.grpc", "volume.port", "volume.port.grpc", "filer.port", "filer.port.grpc", "s3.port.grpc"} {
		server.Args = append(server.Args, fmt.Sprintf("-%s=%d", port, porttest.Reserve(t).Port()))
	}
	server.Dir, server.Env = t.TempDir(), []string{"AWS_ACCESS_KEY_ID=" + ID, "AWS_SECRET_ACCESS_KEY=" + Secret}
	checktest.NoError(t, server.Start())
	t.Cleanup(func() { _ = server.Wait() }) // killed
	admin, err = minio.New(address.String(), &minio.Options{Creds: credentials.NewStaticV4(ID, Secret, ""), Region: "us-east-1", MaxRetries: 1})
	checktest.NoError(t, err)
	for deadline := time.Now().Add(3 * time.Minute); ; time.Sleep(200 * time.Millisecond) {
		if err = admin.MakeBucket(t.Context(), "plain", minio.MakeBucketOptions{}); err == nil || time.Now().After(deadline) {
			break
		}
	}
	if err == nil {
		err = admin.MakeBucket(t.Context(), "locked", minio.MakeBucketOptions{ObjectLocking: true})
	}
	checktest.NoError(t, err)
	return "http://" + address.String(), admin
}
