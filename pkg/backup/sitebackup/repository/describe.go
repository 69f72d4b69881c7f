package repository

import (
	"strings"

	"github.com/atollhq/atoll/internal/contract/backup"
	"github.com/atollhq/atoll/internal/contract/backup/command"
)

// Describe returns the backup as commands list it. unreadable is what Read or Walk has returned with it.
func (b Backup) Describe(unreadable error) command.Backup {
	d := command.Backup{Name: b.Name, Time: backup.TimeOf(b.Name), Parts: []command.Part{}}
	if unreadable != nil {
		d.Problem = unreadable.Error()
	}
	for _, c := range b.Contents() {
		d.Parts = append(d.Parts, c.Part())
	}
	return d
}

// Part returns the content as commands list it.
func (c Content) Part() command.Part {
	return command.Part{
		Name: strings.TrimPrefix(c.Stream, "claim/"), Taken: c.Taken, SizeBytes: c.SizeBytes, DataBytes: c.DataBytes, AddedBytes: c.AddedBytes,
	}
}
