//! Requests and approves copies of a file that spell its payee and its asset in different ways.

use super::files::signed_by;
use super::stage::Stage;

pub(super) fn another_spelling_pays_nothing_twice(stage: &Stage) {
    let (address, token) = (stage.names["globex"].to_lowercase(), &stage.names["TOK"]);
    let spelt = |text: &str| text.replace('@', &address).replace('#', &address[2..14]);
    let file = |rows: &str| format!("payee,amount,asset\n{}", spelt(rows).replace(' ', "\n"));
    let check = |command: &str, rows: &str, signs: &str, words: &str| {
        stage.write("file", file(rows));
        let mut said = String::new();
        let signed = signed_by(stage, || {
            said = stage.says(&format!("{command} --file file --yes"));
            stage.settle();
        });
        assert_eq!(signed, spelt(signs), "{rows}: {said}");
        assert!(said.contains(&spelt(words)), "{rows}: {said}");
    };
    let (request, approve) = ("request --id-prefix s", "approve --id-prefix s");
    check(
        request,
        "globex,0.61,ETH",
        "s-globex-eth",
        "--file FILE --id-prefix s`",
    );
    check(request, "@,0.61,ETH", "", "1 already requested");
    check(
        approve,
        "@,0.61,ETH",
        "s-globex-eth",
        "s-#-eth is read as s-globex-eth",
    );
    stage.pay("s-globex-eth");
    for act in [request, approve] {
        check(act, "@,0.61,ETH", "", "row 2, s-globex-eth was paid on 20");
        check(act, "@,0.62,ETH", "", "and was paid on 20");
    }
    check(
        "request --id-prefix S",
        "@,0.61,ETH",
        "",
        "may be the same payment as s-globex-eth",
    );
    let fields = [("act", "request"), ("id_prefix", "s")];
    let page = stage
        .ui
        .upload("/upload", &fields, file("@,0.61,ETH").as_bytes());
    assert!(
        page.contains("Already requested (1)") && page.contains(">Paid<"),
        "{page}"
    );

    // A request under the row's own id does not hide that the row is paid.
    stage.run(&spelt(
        "request s-#-eth --pay globex --amount 0.61ETH -y -n node3",
    ));
    check(approve, "@,0.61,ETH", "", "1 already paid");
    check(
        approve,
        "@,0.61,ETH globex,0.61,ETH",
        "s-#-eth",
        "1 already paid",
    );

    check(
        request,
        "globex,0.7,TOK @,0.8,TOK",
        "s-#-tok s-globex-tok",
        "2 requested",
    );
    check(
        request,
        &format!("@,0.7,{token} @,0.8,{token}"),
        "",
        "2 already requested",
    );
    stage.run("decline s-globex-tok --reason forged; cancel s-globex-tok");
    // The file also lacks the paid row of ether, so a script must say that it only adds to the run.
    check(request, "@,0.7,TOK @,0.8,TOK", "", "CORRECTED_FILE");
    let add = "request --id-prefix s --add-to-run";
    check(add, "@,0.7,TOK @,0.8,TOK", "s-globex-tok", "forged");

    // A rounded row matches the request for its rounded amount.
    stage.write("file", file("@,0.7000009,TOK"));
    let said = stage
        .home
        .vote(&[
            "request",
            "--file",
            "file",
            "--id-prefix",
            "s",
            "--round-down",
        ])
        .stdout;
    assert!(said.contains("1 already requested"), "{said}");

    // Another trustee has its own names, and a longer prefix is another file.
    stage.run(
        "request t-globex-corp-eth --pay globex --amount 0.63ETH -y -n node3; \
         request u-the-globex-eth --pay globex --amount 0.64ETH -y -n node3",
    );
    check(
        "approve --id-prefix t",
        "globex,0.63,ETH",
        "t-globex-corp-eth",
        "is read as",
    );
    check(
        "request --id-prefix u",
        "globex,0.66,ETH",
        "",
        "may be the same payment as u-the-globex-eth",
    );
    check(
        "request --id-prefix v-2",
        "globex,0.65,ETH",
        "v-2-globex-eth",
        "1 requested",
    );
    check(
        "request --id-prefix v",
        "@,0.65,ETH",
        "v-#-eth",
        "1 requested",
    );

    // A trustee with another name could approve the first of these, so the second is a doubt.
    stage.run("request u-globex-eth --pay globex --amount 0.64ETH -y -n node3");
    check(
        "approve --id-prefix u",
        "globex,0.64,ETH",
        "",
        "u-the-globex-eth pays the same payee",
    );
    stage.run("approve u-the-globex-eth -y");
    check(
        "approve --id-prefix u",
        "globex,0.64,ETH",
        "u-globex-eth",
        "1 approved",
    );
}
