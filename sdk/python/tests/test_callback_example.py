"""The decisions of examples/callback/service.py."""

import runpy
from pathlib import Path

import pytest

SERVICE = runpy.run_path(str(Path(__file__).parents[3] / "examples/callback/service.py"))
PLAIN = "id,payee,amount,asset\ninv-1,exchange,12,ATOM\n"
WITH_MEMO = "id,payee,amount,asset,chain_memo\ninv-1,exchange,12,ATOM,104729\n"


def decide(directory: Path, invoices: str, **more: object) -> object:
    file = directory / "invoices.csv"
    file.write_text(invoices)
    request = {"tx_id": "inv-1", "payee_name": "exchange", "amount": "12", "asset": "ATOM", **more}
    return SERVICE["decide"](request, file)["decision"]


@pytest.mark.parametrize(
    ("invoices", "memo", "decision"),
    [
        pytest.param(WITH_MEMO, "104729", "approve", id="right"),
        pytest.param(WITH_MEMO, "104730", "decline", id="wrong"),
        pytest.param(WITH_MEMO, "", "decline", id="empty"),
        pytest.param(PLAIN, "104729", "decline", id="unexpected"),
        pytest.param(PLAIN, "", "approve", id="no column"),
        pytest.param(WITH_MEMO.replace(",104729", ""), "", "approve", id="short row"),
        pytest.param(WITH_MEMO.replace("chain_memo", " Chain Memo"), "", "decline", id="heading"),
    ],
)
def test_the_chain_memo_must_match(tmp_path: Path, invoices: str, memo: str, decision: str) -> None:
    assert decide(tmp_path, invoices, chain_memo=memo) == decision


def test_an_older_node_sends_no_chain_memo(tmp_path: Path) -> None:
    assert decide(tmp_path, PLAIN) == "approve"
    assert decide(tmp_path, WITH_MEMO) == "decline"


def test_a_decisive_warning_holds_unless_it_is_harmless(tmp_path: Path) -> None:
    harmless = ["LIKELY_DUPLICATE", "BALANCE_TOO_LOW", "LIMIT_WAIT", "ACCOUNT_BLOCKED"]
    harmless += ["COMPETING_REQUEST", "DECLINED", "DECLINED_BEFORE"]
    assert decide(tmp_path, PLAIN, decisive_warnings=harmless) == "approve"
    for warning in ["WRONG_DECIMALS", "FROM_A_LATER_VERSION"]:
        assert decide(tmp_path, PLAIN, decisive_warnings=[*harmless, warning]) == "hold"
