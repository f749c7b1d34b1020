package quorum_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/parley-go/parley/quorum"
)

// A session expires an hour after its last renewal. Writes are not conditional, so a late renewal would
// undo a Delete. The logout therefore has a key of its own, which outlives the session.
func ExampleStore_PutUntil() {
	stores, stop := startStores()
	defer stop()
	ctx, store := context.Background(), stores["a"]
	put := func(key string, lifetime time.Duration) {
		if _, err := store.PutUntil(ctx, key, []byte("Ada"), time.Now().Add(lifetime), quorum.Version{}); err != nil {
			log.Fatal(err)
		}
	}
	has := func(key string) bool {
		result, err := store.Get(ctx, key)
		if err != nil {
			log.Fatal(err)
		}
		_, ok := result.Newest()
		return ok
	}
	isValid := func(id string) bool { return has("session:"+id) && !has("logout:"+id) }

	put("session:42", time.Hour)
	fmt.Println("after the login:", isValid("42")) // renew only a valid session

	put("logout:42", 2*time.Hour)
	put("session:42", time.Hour) // by a request that began before the logout
	fmt.Println("after the logout:", isValid("42"))

	put("session:43", -time.Second)
	fmt.Println("after the deadline:", isValid("43"))
	// Output:
	// after the login: true
	// after the logout: false
	// after the deadline: false
}
