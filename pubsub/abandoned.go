package pubsub

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/parley-go/parley/pubsub/internal/store"
)

// abandonGroup deletes the files of a closed group whose creation has failed. Until that succeeds, a
// restart may find a group in them, so the group is listed and stops retention. The caller holds t.mu.
func (t *topic) abandonGroup(g *storedGroup, cause error) {
	text := fmt.Sprintf("pubsub: create group %q: %v; call Consume or DeleteGroup to remove its files", g.name, cause)
	failed := t.addFailedGroup(g.name, &textError{ErrNotFound, text})
	failed.abandoned = g.state.Snapshot()
	_ = t.deleteAbandonedGroups() // retention and the next creation try again
}

// deleteAbandonedGroups deletes the files of failed creations. The caller holds t.mu.
func (t *topic) deleteAbandonedGroups() error {
	var errs []error
	for _, g := range sortedValues(t.groups) {
		if g.abandoned != nil {
			errs = append(errs, t.deleteAbandonedGroup(g))
		}
	}
	return errors.Join(errs...)
}

func (t *topic) deleteAbandonedGroup(g *storedGroup) error {
	replaced, err := g.hasOtherEntries()
	if err != nil {
		return err
	}
	if replaced {
		err := fmt.Errorf("pubsub: the files of group %q were replaced, open the log again", g.name)
		t.addFailedGroup(g.name, err)
		return err
	}
	if err := t.dir.delete(g.name); err != nil {
		return err
	}
	t.unlistGroup(g.name)
	return nil
}

// hasOtherEntries reports whether the files of an abandoned group have anything but its snapshot,
// whose id is random. That happens if an operator puts back an earlier group of the same name.
func (g *storedGroup) hasOtherEntries() (found bool, err error) {
	for _, extension := range g.topic.dir.stores {
		err := store.Walk(g.topic.groupStoreConfig(g.name, extension), 0, func(v *store.Salvage) error {
			for _, entry := range v.Entries {
				found = found || !bytes.Equal(entry.Data, g.abandoned)
			}
			return nil
		})
		if err != nil {
			return false, err
		}
	}
	return found, nil
}
