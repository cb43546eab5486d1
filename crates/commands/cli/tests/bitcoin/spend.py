"""Spends one coin of an account with embit, and prints the transaction for `sendrawtransaction`.

    spend.py DESCRIPTOR TXID:VOUT SATOSHIS RECIPIENT FEE KEY_FILE...

Give the unencrypted chain keys of exactly t trustees.
"""

import sys
from pathlib import Path

from embit import ec, finalizer, psbt, script, transaction  # type: ignore
from embit.descriptor import Descriptor, checksum  # type: ignore

text, coin, satoshis, recipient, fee, *key_files = sys.argv[1:]
if checksum.add_checksum(text.split("#")[0]) != text:
    sys.exit("the descriptor's checksum does not match")
descriptor = Descriptor.from_string(text)
txid, vout = coin.split(":")
payee = script.address_to_scriptpubkey(recipient)
inputs = [transaction.TransactionInput(bytes.fromhex(txid), int(vout))]
outputs = [transaction.TransactionOutput(int(satoshis) - int(fee), payee)]
spend = psbt.PSBT(transaction.Transaction(vin=inputs, vout=outputs))
spent = spend.inputs[0]
spent.witness_utxo = transaction.TransactionOutput(int(satoshis), descriptor.script_pubkey())
spent.witness_script = descriptor.witness_script()
for name in key_files:
    spend.sign_with(ec.PrivateKey(bytes.fromhex(Path(name).read_text().removeprefix("0x"))))
print(finalizer.finalize_psbt(spend).serialize().hex())
