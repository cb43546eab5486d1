from quorate import CallOrder, builder_file_item, calls_item


def test_calls_keep_their_order() -> None:
    calls = [CallOrder(to="vault", function="f(uint256)", args="7"), CallOrder(to="bob")]
    item = calls_item("inv-1", *calls, gas=200_000, memo="March")
    assert (item.tx_id, item.memo, item.calls.gas) == ("inv-1", "March", 200_000)
    assert list(item.calls.calls) == calls


def test_a_builder_file_is_sent_unchanged() -> None:
    item = builder_file_item("inv-1", b"{ }", gas=200_000, memo="March")
    assert (item.tx_id, item.memo, item.calls.gas) == ("inv-1", "March", 200_000)
    assert item.calls.builder_file == b"{ }"
