//! Empties the multisig of one epoch with one transaction that its members sign outside the cluster.
//! A blockhash would expire before people can sign, so the plan uses a durable nonce.

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use quorate_chain::ChainError;
use quorate_chain::recovery::{
    Left, Plan, Procedure, Recovery, RecoveryError, Rest, Scope, Signatures, Unsigned, Wish,
    check_recipient,
};
use quorate_chain::rpc::RpcError;
use quorate_protocol::Rules;
use quorate_protocol::payment::{Address, Token};
use quorate_protocol::rules::Member;
use quorate_signer::{AccountKey, SignError};
use quorate_solana_rules::steps::{self, NONCE_BYTES, Steps};
use quorate_solana_rules::{
    Account, Message, Mint, Payment, Pubkey, SYSTEM, Stored, TOKEN, TOKEN_2022, WRAPPED_SOL,
};
use serde_json::{Value, json};

use crate::account::account_of;
use crate::executing::Finished;
use crate::rpc::{Commitment, MOST_UNITS, Node, Rent, Status, key_of, signature_of};
use crate::settings::{SolanaSettings, random};

/// The most tokens of a plan. Each may need a new account, and a transaction has 64 instructions.
const MOST_TOKENS: usize = 6;

/// Where a nonce account has its value.
const NONCE_AT: usize = 40;

/// The recovery of a multisig.
pub(crate) struct NonceRecovery<'a>(pub(crate) &'a SolanaSettings);

fn invalid(why: impl ToString) -> RecoveryError {
    RecoveryError::Invalid(why.to_string())
}

fn mint_of(token: &Token) -> Result<Option<Pubkey>, RecoveryError> {
    token
        .as_ref()
        .map(|address| address.as_str().parse().map_err(invalid))
        .transpose()
}

/// Each token's program and decimals are parameters. The transaction fails unless they are true.
fn message(plan: &Plan) -> Result<Message, RecoveryError> {
    check_recipient(&plan.rules, &plan.to)?;
    let account = account_of(&plan.rules)?;
    let to = plan.to.as_str().parse().map_err(invalid)?;
    let names = Vec::from_iter(
        plan.parameter::<String>("signers")?
            .split(',')
            .map(str::to_owned),
    );
    let signers = account.signers(&names).ok_or_else(|| {
        invalid(format!(
            "it must name {} different members as its signers",
            account.threshold
        ))
    })?;
    let payer: Pubkey = plan.parameter("wallet")?;
    // A chain key that signs as the payer would lose its own lamports.
    if account.member(payer).is_some() {
        return Err(invalid("its wallet is a chain key"));
    }
    let all = vec![steps::advance_nonce(
        payer,
        plan.parameter("nonce_account")?,
    )];
    let mut steps = Steps {
        multisig: account.address,
        signers,
        payer,
        all,
    };
    for (token, units) in &plan.amounts {
        let amount = (*units).try_into().map_err(invalid)?;
        match mint_of(token)? {
            None => steps.pay_sol(to, Some(amount)),
            Some(address) => {
                let program = plan.parameter(&format!("program_{address}"))?;
                let decimals = plan.parameter(&format!("decimals_{address}"))?;
                steps.pay_token(
                    to,
                    &Mint {
                        address,
                        program,
                        decimals,
                        starts_frozen: false,
                        unknown_extension: None,
                    }
                    .token(amount),
                );
            }
        }
    }
    Message::new(
        payer,
        &steps.all,
        plan.parameter("nonce")?,
        (plan.parameter("priority_fee")?, MOST_UNITS),
    )
    .map_err(invalid)
}

#[async_trait(?Send)]
impl Recovery for NonceRecovery<'_> {
    /// A multisig never changes.
    async fn check_owners(&self, _: &Arc<Rules>) -> Result<(), RecoveryError> {
        Ok(())
    }

    fn procedure(&self) -> Procedure {
        Procedure {
            names_signers: true,
            has_coins: false,
            keeps_address: false,
            has_optional_checksum: false,
            has_memos: true,
            can_change_id: false,
            page: "docs/recover/money.md#on-solana",
        }
    }

    async fn plan(&self, wish: Wish<'_>) -> Result<(Plan, Rest), RecoveryError> {
        let mut plan = wish.draft();
        let rules = wish.scope.rules;
        let Wish {
            scope,
            to,
            signers,
            wallet,
            ..
        } = wish;
        let wallet = wallet.ok_or(RecoveryError::NoWallet)?;
        let node = self.0.connect(rules).await?;
        let payer = key_of(&wallet);
        let payee = to.as_str().parse().map_err(invalid)?;
        let rent = node.rent().await?;
        let seed = format!("recovery-{}", random()?);
        let nonce_account = payer.with_seed(&seed, SYSTEM);
        let mut signers = Vec::from_iter(signers.iter().map(|signer| signer.as_str()));
        signers.sort_unstable();
        let parameters = [
            ("signers", signers.join(",")),
            ("wallet", payer.to_string()),
            ("nonce_account", nonce_account.to_string()),
            ("nonce", Pubkey::default().to_string()),
            (
                "priority_fee",
                node.price(&[])
                    .await?
                    .price
                    .saturating_mul(2)
                    .min(self.0.ceilings(rules)?.max_fee / 2)
                    .to_string(),
            ),
        ];
        plan.parameters = BTreeMap::from(parameters.map(|(name, value)| (name.to_owned(), value)));

        // Only named tokens are moved, because each can cost the wallet the rent of a new account.
        let assets = Vec::from_iter(scope.wanted());
        let payments = assets.iter().map(|token| {
            Ok(Payment {
                payee,
                mint: mint_of(token)?,
                amount: rent.empty_account,
            })
        });
        let payments = payments.collect::<Result<Vec<_>, RecoveryError>>()?;
        let mut rest = node.survey(rent, scope).await?;
        for (token, found) in assets.into_iter().zip(
            node.inspect(account_of(rules)?.address, rent, &payments)
                .await?,
        ) {
            let held = rest.take(rules, &token);
            match found {
                Err(refusal) if token.is_none() => return Err(invalid(refusal.detail)),
                Err(refusal) => rest.left.push(held.because(refusal.detail)),
                Ok(payable) if payable.balance == 0 => {}
                Ok(payable) if payable.mint.is_none() && payable.balance < rent.empty_account => {
                    rest.add(held.because("it is less than a new address can receive"));
                }
                Ok(_) if plan.amounts.keys().flatten().count() >= MOST_TOKENS => {
                    rest.add(held.because(format!(
                        "a plan moves at most {MOST_TOKENS} tokens: write another plan for it"
                    )));
                }
                Ok(payable) => {
                    plan.amounts.insert(token, payable.balance.into());
                    for Mint {
                        address,
                        program,
                        decimals,
                        ..
                    } in payable.mint.iter()
                    {
                        plan.parameters
                            .insert(format!("program_{address}"), program.to_string());
                        plan.parameters
                            .insert(format!("decimals_{address}"), decimals.to_string());
                    }
                }
            }
        }
        // The nonce costs rent, so it is created last.
        message(&plan)?;
        if !plan.amounts.is_empty() {
            node.execute(
                &wallet,
                &steps::create_nonce(payer, rent.of(NONCE_BYTES), &seed),
            )
            .await?;
            let [stored] = node.these([nonce_account], Commitment::Confirmed).await?;
            let nonce = stored.key(NONCE_AT).ok_or_else(|| {
                ChainError::Unavailable("the endpoint does not show the new nonce".into())
            })?;
            plan.parameters.insert("nonce".into(), nonce.to_string());
        }
        Ok((plan, rest))
    }

    fn build(&self, plan: &Plan) -> Result<Vec<Unsigned>, RecoveryError> {
        let Message(bytes) = message(plan)?;
        let signers = plan.parameter::<String>("signers")?;
        Ok(vec![Unsigned {
            hash: Pubkey(blake3::hash(&bytes).into()).to_string(),
            summary: format!(
                "the signatures of exactly {}, and the wallet {}, which pays the fee",
                signers.replace(',', ", "),
                plan.parameter::<Pubkey>("wallet")?
            ),
            messages: vec![bytes],
        }])
    }

    /// A signature covers the amounts and the fee, and a false parameter makes the transaction fail.
    async fn check_facts(&self, _: &Plan) -> Result<(), RecoveryError> {
        Ok(())
    }

    async fn sign(&self, key: &AccountKey, message: &[u8]) -> Result<Vec<u8>, SignError> {
        if Message(message.into())
            .signers()
            .all(|signer| signer != key_of(key))
        {
            return Err(SignError::WrongKey(
                "the plan names other signers: write a new plan with --signers".into(),
            ));
        }
        key.sign_ed25519(message).await
    }

    fn verifies(&self, rules: &Rules, member: &Member, message: &[u8], signature: &[u8]) -> bool {
        let key = Account::of(rules).and_then(|account| account.key(&member.node_id));
        key.is_some_and(|key| Message(message.into()).verifies(key, signature))
    }

    async fn send(
        &self,
        plan: &Plan,
        signatures: &Signatures,
        wallet: Option<AccountKey>,
    ) -> Result<Vec<String>, RecoveryError> {
        let message = message(plan)?;
        let wallet = wallet.ok_or(RecoveryError::NoWallet)?;
        let payer: Pubkey = plan.parameter("wallet")?;
        if key_of(&wallet) != payer {
            return Err(ChainError::Settings(format!(
                "only the wallet {payer} can send this plan: name it with --wallet-key"
            ))
            .into());
        }
        // The signers do not pay the fee, so it is the sender who must agree to it.
        if plan.parameter::<u64>("priority_fee")? > self.0.ceilings(&plan.rules)?.max_fee {
            return Err(invalid("its priority fee is above chain.max_fee"));
        }
        let account = account_of(&plan.rules)?;
        let own = wallet
            .sign_ed25519(&message.0)
            .await
            .map_err(|error| ChainError::Key(error.to_string()))?;
        let signed = message.signed(|key| match account.member(key) {
            Some(member) => Some(signatures.get(member)?.first()?),
            None => Some(&own),
        });
        let node = self.0.connect(&plan.rules).await?;
        let [stored] = node
            .these([plan.parameter("nonce_account")?], Commitment::Confirmed)
            .await?;
        // Even a transaction that fails advances the nonce, so only its status shows the result.
        if stored.key(NONCE_AT) != Some(plan.parameter("nonce")?) {
            return match node.status(&signature_of(&signed)).await? {
                Some(Status::Succeeded) => Ok(Vec::new()),
                Some(Status::NotFinal) => Err(RecoveryError::NotSent(
                    "the plan's transaction is in a block that is not final yet".into(),
                )),
                Some(Status::Failed) => {
                    Err(RecoveryError::Outdated("its transaction has failed".into()))
                }
                None => Err(RecoveryError::NotSent(
                    "the plan's nonce is used, but the endpoint does not show by which transaction"
                        .into(),
                )),
            };
        }
        match node.finish(&signed).await {
            Ok(Finished::Final(signature)) => Ok(vec![signature]),
            Ok(Finished::PassedOver(why)) => Err(RecoveryError::NotSent(why)),
            Err(why) if why.is_verdict() => Err(RecoveryError::WouldFail(why.into())),
            Err(why) => Err(RecoveryError::NotSent(why.into())),
        }
    }

    async fn confirmations(&self, _: &Plan) -> Result<Option<u64>, RecoveryError> {
        Ok(None)
    }

    async fn remaining(&self, plan: &Plan, scope: Scope<'_>) -> Result<Rest, RecoveryError> {
        let node = self.0.connect(&plan.rules).await?;
        node.survey(node.rent().await?, scope).await
    }
}

impl Node {
    /// The address, the mint and the balance of each account that an owner has with a token program.
    async fn token_accounts(
        &self,
        owner: Pubkey,
        program: Pubkey,
    ) -> Result<Vec<(Pubkey, Pubkey, u64)>, RpcError> {
        let one = |entry: &Value| {
            let data = STANDARD
                .decode(entry["account"]["data"][0].as_str()?)
                .ok()?;
            let stored = Stored {
                data,
                ..Stored::default()
            };
            Some((
                entry["pubkey"].as_str()?.parse().ok()?,
                stored.key(0)?,
                stored.number(64)?,
            ))
        };
        let slice = json!({ "offset": 0, "length": 72 });
        let options =
            json!({ "encoding": "base64", "commitment": "confirmed", "dataSlice": slice });
        let params = json!([owner.to_string(), { "programId": program.to_string() }, options]);
        let read = |result: Value| result["value"].as_array()?.iter().map(one).collect();
        self.ask("getTokenAccountsByOwner", params, read).await
    }

    /// Everything that the multisigs hold. Strangers' tokens cost no further request.
    async fn survey(&self, rent: Rent, scope: Scope<'_>) -> Result<Rest, RecoveryError> {
        let assets = scope.assets();
        let search = async |rules: &Arc<Rules>, rest: &mut Rest| {
            let owner = account_of(rules)?.address;
            for token in &assets {
                let units = self.balance(owner, rent, mint_of(token)?).await?;
                rest.add(Left::new(rules, token.clone(), Some(units.into())));
            }
            for program in [TOKEN, TOKEN_2022] {
                let all = self
                    .token_accounts(owner, program)
                    .await
                    .unwrap_or_else(|why| {
                        rest.not_searched.push(format!(
                        "the tokens that {owner} has with the program {program} were not listed \
                         ({why}). Use another endpoint, or name them with --token"
    ));
                        Vec::new()
                    });
                for (address, mint, units) in all {
                    let token =
                        (mint != WRAPPED_SOL).then(|| Address::canonical(&mint.to_string()));
                    let left = Left::new(rules, token, Some(units.into()));
                    if address != owner.token_account(mint, program) {
                        rest.add(left.because(format!(
                            "{address} is not an associated token account, so no plan moves it: \
                             use `spl-token transfer --from` with --multisig-signer"
                        )));
                    } else if !assets.contains(&left.token) {
                        rest.add(left);
                    }
                }
            }
            Ok(())
        };
        scope.survey(search).await
    }
}
