//! Runs one table of findings through every entrance, alone and in a batch. Each entrance must report
//! the finding, and must sign only what the table allows.

mod anvil;
mod decimals;
mod entrances;
mod files;
mod histories;
mod multisig;
mod payroll;
mod people;
mod relayed;
mod repeats;
mod runs;
mod sample;
mod spellings;
mod stage;
mod stops;

use quorate_invoice::finding::Response;
use quorate_invoice::{Finding, Origin};

/// A row has the reason, the response to each of [`ORIGINS`], and words of the message. A response
/// with `*` applies only to a batch.
///
/// Each line below a row names a scene, which is a cluster in some state, and then the steps of a
/// [`sample::Sample`]. A line that begins with `test` instead names the function that asserts the finding.
const TABLE: &str = r#"
NOT_FAILED              refuse refuse  refuse refuse refuse | FAILED
    cosmos: pay acme 0.1# ATOM; id replace:none-#; not approval automatic inbox
OTHER_ACCOUNT           refuse refuse  refuse refuse refuse | OTHER_ACCOUNT
    test: commands/cli/tests/accounts/dev.rs an_id_is_used_on_one_account
REPLACEMENT             warn   warn    hold   refuse refuse | pays it twice
    cosmos: pay acme 2000.1# ATOM; failed lost-#; id replace:lost-#
ACCOUNT_BLOCKED         refuse delay   delay  hold   refuse | ACCOUNT_BLOCKED
    test: commands/cli/tests/multisig/cosmos.rs whoever_sees_the_signatures_can_fail_a_payment_once_but_never_double_it
BAD_ADDRESS_BOOK        refuse refuse  -      warn   -      | BAD_ADDRESS_BOOK
    test: commands/cli/tests/guards/people.rs a_broken_address_book_stops_no_withdrawal
BAD_ADDRESS             refuse refuse  hold   refuse refuse | zero address
    anvil: call TOK transfer zero #; not approval automatic inbox
    anvil: call TOK transferFrom account zero #; not approval automatic inbox
ANSWERS_FALSE           warn   refuse* hold   hold   -      | answers "false"
    anvil: pay acme 0.1# LIAR
FALSE_FUNCTION          warn   warn    warn   warn   -      | no call is that function
    anvil: call vault stake #; claim harmless(); not request/command request/page vote submit
BATCH_HELD              warn   delay   delay  warn   -      | BATCH_HELD
    test: commands/cli/tests/guards/anvil.rs a_batch_is_held_until_its_simulation_succeeds
NOT_ON_CHAIN            -      -       -      -      -      | NOT_ON_CHAIN
    test: commands/cli/tests/ethereum/failing.rs requests_wait_while_they_would_fail
LOGS_UNREAD             -      -       -      -      -      | LOGS_UNREAD
    test: commands/cli/tests/ethereum/failing.rs requests_wait_while_they_would_fail
DETAILS_MISSING         -      -       -      -      -      | DETAILS_MISSING
    test: commands/cli/tests/providers/month.rs a_node_that_has_lost_its_file_says_what_it_cannot_know
PAID_BY_EARLIER_CLUSTER warn   warn    warn   warn   -      | has already paid the id
    test: commands/cli/tests/ethereum/adoption.rs the_page_moves_a_safe_of_version_1_3_0_on_geth_and_back
UNPAYABLE_PAYEE         refuse delay   hold   hold   -      | frozen
    solana: pay frozen 0.1# TOK
UNPAYABLE_PAYEE         refuse delay   hold   hold   -      | belongs to a module
    cosmos: pay module 0.1# ATOM; not approval automatic inbox
UNPAYABLE_TOKEN         refuse delay   hold   hold   -      | has frozen the account
    solana: pay acme 0.1# ICE
UNPAYABLE_TOKEN         refuse delay   hold   hold   -      | has no contract
    anvil: pay acme 0.1# GONE
WRONG_DECIMALS          refuse refuse  refuse refuse refuse | has 9 decimals on the chain
    anvil: pay acme 0.1# ODD; not approval automatic inbox
WRONG_DECIMALS          refuse refuse  refuse refuse refuse | has 6 decimals on the chain
    solana: pay acme 0.1# ODD; not callback
CHAIN_MEMO_REQUIRED     refuse warn    hold   hold   -      | needs a chain memo
    cosmos: pay exchange 0.1# ATOM
MISPLACED_MEMO          warn   warn    warn   warn   -      | deposit number
    cosmos: pay acme 0.1# ATOM; memo 104729; not vote submit
    cosmos: pay acme 0.1# ATOM; memo 104729; csv id,payee,amount,asset,memo/@,acme,0.1#,ATOM,104729
NOT_A_WALLET            warn   warn    warn   warn   -      | is not a wallet
    solana: pay settings 0.1# TOK
DECLINED                warn   warn    warn   warn   -      | has declined this request
    anvil: pay acme 0.1# ETH; declined; not request
DECLINED_BEFORE         warn   warn    warn   warn   -      | with this id
    anvil: pay acme 0.1# ETH; declined; cancelled
OTHER_VALUE_DECLINED    warn   hold    hold   refuse refuse | OTHER_VALUE_DECLINED
    test: commands/cli/tests/calling_off.rs another_value_does_not_pass_a_decline_unseen
REQUESTER_LEFT          warn   warn    hold   -      -      | REQUESTER_LEFT
    test: commands/cli/tests/calling_off.rs a_removed_trustee_leaves_marked_requests
GIVEN_UP                -      refuse  refuse refuse refuse | GIVEN_UP
    test: commands/cli/tests/ethereum/given_up.rs a_kept_give_up_withholds_the_vote_until_it_is_overruled
DUPLICATE_ROW           warn   warn    warn   warn   -      | also has the same payment as call 1
    anvil: pay acme 0.1# TOK; twice; not alone
SAME_INVOICE            refuse warn    warn   warn   -      | is the same invoice as
    anvil: pay acme 0.1# ETH; id 00#; copy #
SIMILAR_ID              warn   warn    warn   warn   -      | has the same id or invoice number
    anvil: pay acme 0.1# ETH; id BILL-#; twin bill-#
POSSIBLE_REPEAT         hold   hold    -      -      -      | POSSIBLE_REPEAT
    test: commands/cli/tests/guards/runs.rs next_months_payroll_is_not_taken_for_paid
UNSAFE_CORRECTION       hold   hold    -      -      -      | too late to cancel
    test: commands/cli/tests/guards/runs.rs a_row_that_is_too_late_makes_every_added_row_a_doubt
OTHER_ADDRESS           warn   warn    hold   -      -      | OTHER_ADDRESS
    test: commands/cli/tests/guards/payroll.rs a_name_with_another_address_is_a_doubt
REPEATED_RUN            warn   warn    hold   -      -      | REPEATED_RUN
    test: commands/cli/tests/guards/payroll.rs an_earlier_run_of_a_series_is_a_doubt
ZERO_AMOUNT             hold   hold    -      -      -      | has the amount 0
    test: commands/cli/tests/guards/payroll.rs a_row_of_zero_is_left_out_and_keeps_its_number
ACCEPTED_DOUBT          warn   warn    -      -      -      | ACCEPTED_DOUBT
    test: commands/cli/tests/guards/runs.rs colleagues_see_an_accepted_doubt
RUN_UNCHECKED           warn   warn    hold   -      -      | RUN_UNCHECKED
    test: commands/cli/tests/guards/runs.rs a_file_is_compared_with_its_latest_runs
DOUBTFUL_ID             hold   hold    -      -      -      | looks like a total
    anvil: pay acme 0.1# ETH; id Total; csv id,payee,amount,asset/@,acme,0.1#,ETH
FILE_DISAGREES          hold   hold    -      -      -      | converts no amounts
    anvil: pay acme 0.1# ETH; csv id,payee,amount,asset,currency/@,acme,0.1#,ETH,USD
HIDDEN_CELLS            hold   hold    -      -      -      | is hidden
    anvil: pay acme 0.1# ETH; xlsx id,payee,amount,asset/@,acme,0.1#,ETH/hidden,acme,2,ETH
UNREAD_PAYMENT          hold   hold    -      -      -      | looks like a payment
    anvil: pay acme 0.1# ETH; csv above,acme,2,ETH/id,payee,amount,asset/@,acme,0.1#,ETH
NUMBER_FORMAT           hold   hold    -      -      -      | 2345
    anvil: pay acme 7 ETH; csv id,payee,asset,amount,memo/@,acme,ETH,7,2345
DATA_OVERRIDES          warn   warn    -      -      -      | data is used
    anvil: call vault stake #; builder {"contractMethod":{"name":"other","inputs":[]}}
FILE_WITHOUT_CHAIN      warn   warn    -      -      -      | no valid chainId
    anvil: pay acme 0.1# ETH; builder {"chainId":null}
LOOKALIKE_PAYEE         warn   warn    warn   warn   -      | begins and ends like
    anvil: pay lookalike 0.1# ETH
LOOKALIKE_PAYEE         warn   warn    warn   warn   -      | differs only slightly
    solana: pay lookalike 0.1# SOL
FORMER_ADDRESS          warn   warn    warn   warn   -      | was the address of mover
    anvil: pay former 0.1# ETH
APPROVAL_REVOKED        warn   warn    warn   warn   -      | APPROVAL_REVOKED
    test: commands/cli/tests/policy_changes.rs the_approval_of_a_revoked_certificate_stops_counting
FINALITY_BROKEN         warn   warn    warn   warn   -      | FINALITY_BROKEN
    test: commands/cli/tests/ethereum/repair.rs an_undone_handover_is_sent_again_or_repaired_if_its_nonce_is_taken
COMPETING_REQUEST       warn   warn    warn   warn   -      | a different value, and only one
    anvil: pay acme 0.1# ETH; rival request
BALANCE_TOO_LOW         warn   delay   delay  warn   -      | but this needs
    anvil: pay acme 0.1# POOR
BALANCE_TOO_LOW         warn   delay   delay  warn   -      | that the account cannot cover fails
    anvil: call POOR transferFrom account acme #; undelayed; not batch
LIMIT_WAIT              warn   delay   delay  warn   -      | would wait
    anvil: pay capped 0.1# ETH; not vote submit
LIKELY_DUPLICATE        warn   warn    warn   warn   -      | the same payment also appears
    anvil: pay acme 0.1# ETH; twin first-#
AMBIGUOUS_AMOUNT        warn   warn    -      -      -      | is read as 3
    anvil: pay acme 3.000 ETH; not batch approval
    anvil: pay acme 3 TOK; csv id,payee,amount,asset/@,acme,3.000,TOK
EARLIER_ID              warn   warn    -      -      -      | is read as
    anvil: pay acme 0.1# ETH; id #; xlsx id,payee,amount,asset/@,acme,0.1#,ETH; not request
ACCOUNT_UNCHECKED       warn   warn    -      -      -      | the account bitcoin did not answer
    test: commands/cli/tests/accounts/dev.rs a_stopped_account_is_named_and_stops_no_other
PAID_ALREADY            -      -       -      hold   -      | is already CONFIRMED
    anvil: pay acme 0.1# ETH; again paid; not page
DISSENT                 warn   warn    warn   hold   -      | against t others is banned
    anvil: pay acme 0.1# ETH; rival vote; not request approval automatic inbox
UNKNOWN_PAYEE           warn   warn    warn   warn   -      | 5555 is not in your address book
    anvil: pay stranger 0.1# ETH
    anvil: call TOK transferFrom account stranger #
    anvil: call TOK transfer stranger #; trailing 00
    anvil: call stranger stake #; wei #
UNKNOWN_TOKEN           warn   warn    warn   warn   -      | shown in its smallest unit
    anvil: call unlisted transfer acme #
NOT_ETHER               warn   warn    warn   warn   -      | NOT_ETHER
    test: chains/ethereum/client/src/tests/networks.rs the_coin_of_polygon_is_not_taken_for_ether
PAYEE_IS_TOKEN          warn   warn    hold   warn   -      | rarely comes back
    anvil: pay TOK 0.1# TOK
KEYLESS_PAYEE           warn   warn    warn   warn   -      | no private key controls
    solana: pay vault 0.1# SOL
OWN_ADDRESS             warn   warn    warn   hold   -      | OWN_ADDRESS
    test: chains/bitcoin/client/src/tests/following.rs a_payment_is_final_in_the_block_that_survives
OWN_ADDRESS             warn   warn    warn   hold   -      | the paying account itself
    anvil: pay account 0.1# TOK; not batch
SHARED_MARKER           warn   warn    warn   warn   -      | uses the payment marker of
    anvil: pay acme 0.1# ETH; voted first-#; again first-#; held rule
MIXED_SCRIPTS           warn   warn    warn   warn   -      | MIXED_SCRIPTS
    test: commands/cli/tests/gates.rs a_text_is_shown_whole_and_cannot_imitate_the_output
CONTRACT_CALL           warn   warn    warn   warn   -      | is not a plain payment
    anvil: call vault stake #
TOKEN_ALLOWANCE         warn   warn    warn   warn   -      | lets another address take tokens
    anvil: call TOK approve acme #
WOULD_FAIL              warn   delay   hold   hold   -      | were made now
    anvil: pay reverter 0.1# ETH
GAS_TOO_SMALL           warn   delay   hold   hold   -      | about 22
    anvil: pay burner 0.1# ETH
NO_CONTRACT             warn   warn    warn   hold   -      | there is no contract at
    anvil: call acme stake #
INSUFFICIENT_FUNDS      warn   delay   delay  hold   -      | INSUFFICIENT_FUNDS
    test: commands/cli/tests/bitcoin/setup.rs pay
BALANCE_UNKNOWN         warn   delay   delay  warn   -      | could not be read
    no-balance: pay acme 0.1# MUTE
PARTLY_SIMULATED        warn   warn    warn   warn   -      | does not support state overrides
    no-overrides: pay acme 0.1# ETH; not alone
NOT_SIGNING             -      refuse  refuse refuse refuse | paused
    paused: pay acme 0.1# ETH; not callback watcher
FUNCTION_NOT_SHARED     warn   warn    -      -      -      | will not see the function
    test: commands/cli/tests/guards/anvil.rs a_function_is_not_shared_before_the_upgrade
FILE_WITHOUT_SAFE       warn   warn    -      -      -      | the file names its Safe as
    anvil: pay acme 0.1# ETH; builder {"meta":{"createdFromSafeAddress":"treasury"}}
EDITED_FILE             warn   warn    -      -      -      | its checksum is wrong
    anvil: pay acme 0.1# ETH; builder {"meta":{"checksum":"0x00"}}
ROUNDED_DOWN            warn   warn    -      -      -      | is rounded down to
    test: commands/cli/tests/accounts/dev.rs a_wallets_list_means_what_it_says_on_every_chain
OTHER_ROWS              warn   warn    -      -      -      | only the rows for the account
    test: commands/cli/tests/accounts/dev.rs a_spreadsheet_pays_on_every_chain
UNREAD_TEXT             warn   warn    -      -      -      | row 3
    anvil: pay acme 0.1# ETH; csv id,payee,amount,asset/@,acme,0.1#,ETH/Prepared by Ann
FIRST_FUNCTION          warn   warn    warn   warn   -      | called this function of
    anvil: call vault stake #; not inbox
UNUSUAL_AMOUNT          warn   warn    warn   warn   -      | times as large as
    anvil: pay acme 0.1# TOK; not inbox
LARGE_SHARE             warn   warn    warn   warn   -      | % of the account
    anvil: pay acme 0.1# POOR; not inbox
COST                    warn   warn    -      -      -      | a trustee pays
    solana: pay acme 0.1# TOK
UNREAD_COLUMN           warn   warn    -      -      -      | column E ("colour")
    anvil: pay acme 0.1# ETH; csv id,payee,amount,asset,colour/@,acme,0.1#,ETH,red
SAME_CALL               warn   warn    warn   hold   -      | the same payment al
    anvil: pay acme 0.1# ETH; voted first-#
FIRST_PAYMENT           warn   warn    warn   warn   -      | went to 0x5555
    anvil: pay stranger 0.1# ETH; not inbox vote/command
NOT_SIMULATED           warn   delay   delay  hold   -      | was not simulated
    no-calls: pay acme 0.1# ETH; not inbox
"#;

const ORIGINS: [Origin; 5] = [
    Origin::Request,
    Origin::Approval,
    Origin::Automatic,
    Origin::VoteCommand,
    Origin::Submit,
];

/// A row of the table, with one of its lines.
#[derive(Clone, Copy)]
struct Row {
    reason: &'static str,
    responses: [Response; 5],
    words: &'static str,
    scene: &'static str,
    steps: &'static str,
}

fn rows() -> Vec<Row> {
    let response = |word| match word {
        "-" => Response::Skip,
        "warn" => Response::Warn,
        "delay" => Response::Delay,
        "hold" => Response::Hold,
        "refuse" => Response::Refuse,
        "refuse*" => Response::RefuseBatch,
        _ => panic!("{word} is not a response"),
    };
    let (mut all, mut head) = (Vec::new(), "");
    for line in TABLE.lines() {
        let Some(line) = line.strip_prefix("    ") else {
            head = line;
            continue;
        };
        let (cells, words) = head.split_once(" | ").expect(head);
        let (scene, steps) = line.split_once(": ").expect(line);
        let cells = Vec::from_iter(cells.split_whitespace());
        let responses = [1, 2, 3, 4, 5].map(|at| response(cells[at]));
        all.push(Row {
            reason: cells[0],
            responses,
            words,
            scene,
            steps,
        });
    }
    all
}

#[test]
fn every_finding_has_a_row_with_its_responses() {
    let rows = rows();
    for it in Finding::ALL {
        assert!(
            rows.iter().any(|row| row.reason == it.reason()),
            "{it} needs a row in the table"
        );
    }
    for Row {
        reason,
        responses,
        words,
        scene,
        steps,
    } in rows
    {
        let finding = Finding::of(reason).expect(reason);
        assert_eq!(
            ORIGINS.map(|it| finding.response(it)),
            responses,
            "{reason}"
        );
        if scene != "test" {
            let is_run = anvil::SCENES.contains(&scene) || ["cosmos", "solana"].contains(&scene);
            assert!(is_run, "no test runs the scene {scene} of {reason}");
            continue;
        }
        // A function that no test calls is dead code, which the lints refuse.
        let (file, name) = steps.split_once(' ').expect(steps);
        let path = format!("{}/../../{file}", env!("CARGO_MANIFEST_DIR"));
        let source = std::fs::read_to_string(path).expect(file);
        let (_, rest) = source.split_once(&format!("fn {name}(")).expect(steps);
        let (body, _) = rest.split_once("\n}").expect(steps);
        assert!(body.contains(words), "{steps} does not assert {reason}");
    }
}
