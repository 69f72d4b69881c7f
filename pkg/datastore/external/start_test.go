package external

import (
	"context"
	"sync"
	"testing"

	"github.com/k3s-io/kine/pkg/drivers"

	"github.com/atollhq/atoll/pkg/datastore/external/postgrestest"
)

func TestProcessesStartTogetherOnAnEmptyDatabase(t *testing.T) {
	endpoint := postgrestest.Start(t, "postgres")
	ctx, cancel := context.WithCancel(t.Context())
	var starting, running sync.WaitGroup
	for range 4 {
		starting.Go(func() {
			if _, err := openBackend(ctx, &running, drivers.Config{Endpoint: endpoint}); err != nil {
				t.Error(err)
			}
		})
	}
	starting.Wait()
	cancel()
	running.Wait()
}
