package sim_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/transport/sim"
)

// newShop returns the service under test. It asks the service "stock" for the number of books.
func newShop(client *http.Client) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		response, err := client.Get("http://stock/books")
		if err != nil {
			fmt.Fprint(w, "some books")
			return
		}
		defer response.Body.Close()
		io.Copy(w, response.Body)
	})
}

func newClient(node *sim.Transport, timeout time.Duration) *http.Client {
	return &http.Client{Transport: &http.Transport{DialContext: node.DialContext}, Timeout: timeout}
}

func serve(w *sim.World, node *sim.Transport, handler http.Handler) {
	listener, err := node.Listen("tcp", ":80")
	require.NoError(w.T(), err)
	server := &http.Server{Handler: handler}
	context.AfterFunc(node.Context(), func() { server.Close() }) // when the node crashes or the test ends
	go server.Serve(listener)
}

func TestShopAnswersDuringAPartition(t *testing.T) {
	sim.Seeds(t, 20, func(t *testing.T, seed uint64) {
		sim.Run(t, sim.Config{Seed: seed}, func(w *sim.World) {
			shop, stock, user := w.Join("shop"), w.Join("stock"), w.Join("user")
			serve(w, shop, newShop(newClient(shop, 500*time.Millisecond)))
			serve(w, stock, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "12 books") }))

			get := func() string {
				response, err := newClient(user, time.Second).Get("http://shop/")
				require.NoError(w.T(), err)
				defer response.Body.Close()
				body, err := io.ReadAll(response.Body)
				require.NoError(w.T(), err)
				return string(body)
			}
			require.Equal(w.T(), "12 books", get())
			w.Partition([]string{"shop"}, []string{"stock"})
			require.Equal(w.T(), "some books", get())
			time.Sleep(10 * time.Second) // virtual time
			w.Heal()
			require.Equal(w.T(), "12 books", get())
		})
	})
}

func TestDocumentationShowsTheShop(t *testing.T) {
	page, err := os.ReadFile("../../docs/simulation.md")
	require.NoError(t, err)
	source, err := os.ReadFile("shop_test.go")
	require.NoError(t, err)
	_, example, _ := strings.Cut(string(page), "```go\n")
	example, _, _ = strings.Cut(example, "```")
	require.Contains(t, string(source), example)
}
