package placement

import (
	"slices"

	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/pkg/volume/record"
)

// A claim that names no class was written for a directory, whose size nobody enforces. Its request is often far above
// or below what the app stores, so an automatic volume takes it as a hint.
const (
	mib = 1 << 20
	// ampleBytes lets a burst of writes pass between two looks at a volume's usage.
	ampleBytes = 1 << 30
	// stepBytes is the smallest automatic volume, and the smallest growth.
	stepBytes = 64 * mib
	// roomShare leaves room for the other claims of a site whose charts all ask for much.
	roomShare     = 4
	bytesPerInode = 16 << 10 // as package ext4 formats
)

// Replicates reports whether a site is large enough for the copies of an automatic volume. With two, the loss of either
// server would stop writes that a single copy goes on taking.
func Replicates(servers Servers) bool { return len(servers) >= Copies }

// FirstSize is the size of a new automatic volume whose copies may go to servers.
func FirstSize(spec api.Spec, servers Servers) int64 {
	size := max(spec.SizeBytes, ampleBytes)
	ranked := servers.ranked("")
	for _, s := range ranked[:min(len(ranked), Copies)] {
		size = min(size, s.RoomBytes/roomShare)
	}
	return min(max(size/mib*mib, (spec.LeastBytes+mib-1)/mib*mib, stepBytes), api.MaxSizeBytes)
}

// NextSize lets an automatic volume that is two thirds full grow to twice its data, as far as its servers have room.
func NextSize(r record.Record, usage api.Usage, servers Servers) int64 {
	used := max(usage.UsedBytes, (usage.TotalInodes-usage.FreeInodes)*bytesPerInode)
	if 3*used < 2*r.Size {
		return r.Size
	}
	growth := max(min(2*used, api.MaxSizeBytes)-r.Size, stepBytes)
	for _, s := range servers {
		if r.Placed(s.Name) && s.Answers {
			growth = min(growth, s.RoomBytes)
		}
	}
	if growth < stepBytes || r.Size+growth > api.MaxSizeBytes {
		return r.Size
	}
	return r.Size + growth/mib*mib
}

// CanSpread reports whether a volume with a single copy could get all its copies now.
func CanSpread(r record.Record, servers Servers) bool {
	return len(slices.DeleteFunc(servers.ranked(""), func(s Server) bool { return !r.Placed(s.Name) && s.RoomBytes < r.Size })) >= Copies
}
