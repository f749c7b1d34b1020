package crdt_test

import (
	"encoding/base64"
	"encoding/json"
	"encoding/xml"
	"fmt"
	"log"

	"github.com/parley-go/parley/crdt"
)

// addToCart changes a saved cart and returns what to save. For a new cart, saved is nil.
func addToCart(saved []byte, item string) ([]byte, error) {
	cart := crdt.NewORSet[string]("web-1")
	if saved != nil {
		if err := cart.UnmarshalBinary(saved); err != nil {
			return nil, err
		}
	}
	cart.Add(item)
	return cart.MarshalBinary()
}

// Each request loads a cart, changes it, and saves it again.
func Example_saveAndLoad() {
	var row []byte
	for _, item := range []string{"milk", "bread"} {
		var err error
		if row, err = addToCart(row, item); err != nil {
			log.Fatal(err)
		}
	}
	var cart crdt.ORSet[string] // a state that is only read needs no name
	if err := cart.UnmarshalBinary(row); err != nil {
		log.Fatal(err)
	}
	fmt.Println(cart)
	// Output: ["bread","milk"]
}

// sellSeat returns what to save. The caller locks the row, and records the sale in the same transaction.
func sellSeat(saved []byte) ([]byte, error) {
	seats := crdt.NewBoundedCounter("database") // the name that has added the seats
	if err := seats.UnmarshalBinary(saved); err != nil {
		return nil, err
	}
	if _, err := seats.Take(1); err != nil {
		return nil, err
	}
	return seats.MarshalBinary()
}

// All servers sell from one row, under one name.
func ExampleBoundedCounter_row() {
	seats := crdt.NewBoundedCounter("database")
	seats.Add(2)
	row, err := seats.MarshalBinary()
	if err != nil {
		log.Fatal(err)
	}
	for range 3 {
		changed, err := sellSeat(row)
		if err == nil {
			row = changed
		}
		fmt.Println("sold:", err == nil)
	}
	// Output:
	// sold: true
	// sold: true
	// sold: false
}

// Encoders for XML, YAML, TOML and BSON return an error for a state, so the document holds its binary
// encoding. For XML, that has to be text.
func Example_otherEncoders() {
	type Order struct{ Cart string }
	cart := crdt.NewORSet[string]("web-1")
	cart.Add("milk")
	saved, err := cart.MarshalBinary()
	if err != nil {
		log.Fatal(err)
	}
	document, err := xml.Marshal(Order{Cart: base64.StdEncoding.EncodeToString(saved)})
	if err != nil {
		log.Fatal(err)
	}

	var order Order
	if err := xml.Unmarshal(document, &order); err != nil {
		log.Fatal(err)
	}
	saved, err = base64.StdEncoding.DecodeString(order.Cart)
	if err != nil {
		log.Fatal(err)
	}
	loaded := crdt.NewORSet[string]("web-1")
	if err := loaded.UnmarshalBinary(saved); err != nil {
		log.Fatal(err)
	}
	fmt.Println(loaded)
	// Output: ["milk"]
}

// A server restarts from a document that lacks its last change. A peer still has that change.
func Example_restart() {
	type Order struct{ Cart *crdt.ORSet[string] }
	cart, peer := crdt.NewORSet[string]("web-1"), crdt.NewORSet[string]("web-2")
	cart.Add("milk")
	document, err := json.Marshal(Order{cart})
	if err != nil {
		log.Fatal(err)
	}
	peer.Merge(cart.Add("bread"))

	order := Order{Cart: crdt.NewORSet[string]("web-1")}
	if err := json.Unmarshal(document, &order); err != nil {
		log.Fatal(err)
	}
	order.Cart.Add("tea")

	order.Cart.Merge(peer.Since(order.Cart.Seen()))
	fmt.Println(order.Cart)
	// Output: ["bread","milk","tea"]
}
