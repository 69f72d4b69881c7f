package mover

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"

	"github.com/atollhq/atoll/internal/contract/backup"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
)

// copiesAtOnce overlaps downloads with the upload. A hub takes one upload of a site at a time.
const copiesAtOnce = 3

// mirror makes to hold the objects of from. Objects never change under their name, so an interrupted copy resumes.
// Packs come before manifests and go after them, so the copy never lists an incomplete backup.
func mirror(ctx context.Context, from, to backup.Destination, progress func(string)) (err error) {
	defer func() {
		if err != nil && !errors.Is(err, backup.ErrRefused) { // the client's own remedy is meant for a site
			err = remedy.Instead(err, "run the command again; the copy resumes")
		}
	}()
	wanted, err := from.List(ctx, "")
	if err != nil {
		return err
	}
	present, err := to.List(ctx, "")
	if err != nil {
		return err
	}
	missing, surplus := without(wanted, present), without(present, wanted)
	var totalBytes int64
	for _, o := range missing {
		totalBytes += o.SizeBytes
	}
	if err := errors.Join(checkNames(missing), checkNames(surplus)); err != nil {
		return err
	}
	progress(fmt.Sprintf("copying %s of backups in %s", prose.Bytes(totalBytes), prose.Count(len(missing), "object")))
	var copiedBytes atomic.Int64
	sometimes := rate.Sometimes{Interval: 10 * time.Second}
	sometimes.Do(func() {})
	copyOne := func(ctx context.Context, o backup.Object) error {
		err := copyObject(ctx, from, to, o)
		done := copiedBytes.Add(o.SizeBytes)
		sometimes.Do(func() { progress(fmt.Sprintf("copied %s of %s", prose.Bytes(done), prose.Bytes(totalBytes))) })
		return err
	}
	deleteOne := func(ctx context.Context, o backup.Object) error { return to.Delete(ctx, o.Name) }
	for _, stage := range []struct {
		objects []backup.Object
		packs   bool
		do      func(context.Context, backup.Object) error
	}{{surplus, false, deleteOne}, {surplus, true, deleteOne}, {missing, true, copyOne}, {missing, false, copyOne}} {
		group, ctx := errgroup.WithContext(ctx)
		group.SetLimit(copiesAtOnce)
		for _, o := range stage.objects {
			if backup.IsPack(o.Name) == stage.packs {
				group.Go(func() error { return stage.do(ctx, o) })
			}
		}
		if err := group.Wait(); err != nil {
			return err
		}
	}
	return nil
}

func without(all, some []backup.Object) []backup.Object {
	drop := map[backup.Object]bool{}
	for _, o := range some {
		drop[o] = true
	}
	return slices.DeleteFunc(slices.Clone(all), func(o backup.Object) bool { return drop[o] })
}

// checkNames keeps one hub's listing from steering the user's requests to other routes of the other hub.
func checkNames(objects []backup.Object) error {
	if i := slices.IndexFunc(objects, func(o backup.Object) bool { return !backup.ValidName(o.Name) }); i >= 0 {
		return fmt.Errorf("a hub lists the invalid name %.100q", objects[i].Name)
	}
	return nil
}

func copyObject(ctx context.Context, from, to backup.Destination, o backup.Object) error {
	data, err := from.Get(ctx, o.Name, backup.MaxObjectBytes)
	switch {
	case errors.Is(err, fs.ErrNotExist): // the site has pruned it, so the listings differ and the copy is repeated
		return nil
	case err != nil:
		return fmt.Errorf("read %s: %w", o.Name, err)
	case int64(len(data)) != o.SizeBytes:
		return fmt.Errorf("read %s: got %d of %d bytes", o.Name, len(data), o.SizeBytes)
	}
	return to.Put(ctx, o.Name, data)
}
