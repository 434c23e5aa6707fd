//! A headless browser, controlled through its debugging pipe.

use std::{process::Stdio, time::Duration};

use serde_json::{Value, json};
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader},
    process::{Child, ChildStdin, ChildStdout, Command},
    time::{sleep, timeout},
};

use crate::api::node::{TIMEOUT, TempDir};
use crate::support::needs;

/// Starts the browser, which expects the pipes of its protocol as files 3 and 4.
const LAUNCH: &str = "exec \"$0\" \"$@\" 3<&0 4>&1 </dev/null >/dev/null 2>&1";

/// A page in a headless browser. The browser ends when this is dropped.
pub struct Page {
    _process: Child,
    requests: ChildStdin,
    responses: BufReader<ChildStdout>,
    session: Value,
    last_id: u64,
    _profile: TempDir,
}

impl Page {
    /// Opens a page. `None` if the test is skipped for lack of a browser.
    pub async fn open(url: &str) -> Option<Page> {
        let browser = needs::tool(&needs::CHROMIUM)?;
        let profile = TempDir::new();
        let mut process = Command::new("bash")
            .args(["-c", LAUNCH, browser, "--headless=new", "--no-sandbox"])
            .args([
                "--disable-gpu",
                "--disable-dev-shm-usage",
                "--remote-debugging-pipe",
            ])
            .arg(format!("--user-data-dir={}", profile.path().display()))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .expect("bash can be started");
        let mut page = Page {
            requests: process.stdin.take().expect("a pipe"),
            responses: BufReader::new(process.stdout.take().expect("a pipe")),
            _process: process,
            session: Value::Null,
            last_id: 0,
            _profile: profile,
        };
        let target = page
            .request("Target.createTarget", json!({ "url": url }))
            .await;
        let attach = json!({ "targetId": target["targetId"], "flatten": true });
        let attached = page.request("Target.attachToTarget", attach).await;
        page.session = attached["sessionId"].clone();
        Some(page)
    }

    /// Executes a method of the DevTools protocol.
    async fn request(&mut self, method: &str, params: Value) -> Value {
        let mut response = self.exchange(method, params).await;
        assert!(response["error"].is_null(), "{method}: {response}");
        response["result"].take()
    }

    /// Does the same, and returns the response even if it is an error.
    async fn exchange(&mut self, method: &str, params: Value) -> Value {
        self.last_id += 1;
        let mut request = json!({ "id": self.last_id, "method": method, "params": params });
        if !self.session.is_null() {
            request["sessionId"] = self.session.clone();
        }
        let request = format!("{request}\0");
        self.requests.write_all(request.as_bytes()).await.unwrap();
        loop {
            let mut response = Vec::new();
            let read = self.responses.read_until(0, &mut response);
            let read = timeout(TIMEOUT, read).await.expect("the browser responds");
            assert!(read.unwrap() > 0, "the browser has ended");
            response.pop();
            let response: Value = serde_json::from_slice(&response).unwrap();
            if response["id"] == self.last_id {
                return response;
            }
        }
    }

    /// Evaluates an expression of JavaScript.
    pub async fn evaluate(&mut self, expression: &str) -> Value {
        let params =
            json!({ "expression": expression, "returnByValue": true, "awaitPromise": true });
        let mut result = self.request("Runtime.evaluate", params).await;
        assert!(
            result["exceptionDetails"].is_null(),
            "{expression}: {result}"
        );
        result["result"]["value"].take()
    }

    /// Waits until the text of the page contains `text`.
    pub async fn wait_for(&mut self, text: &str) {
        let wait = async {
            while !self.text().await.contains(text) {
                sleep(Duration::from_millis(50)).await;
            }
        };
        if timeout(TIMEOUT, wait).await.is_err() {
            panic!("{text:?} does not appear in: {}", self.text().await);
        }
    }

    /// Waits until an expression of JavaScript is truthy.
    pub async fn wait_until(&mut self, condition: &str) {
        let wait = async {
            while self.evaluate(&format!("Boolean({condition})")).await != true {
                sleep(Duration::from_millis(50)).await;
            }
        };
        if timeout(TIMEOUT, wait).await.is_err() {
            panic!("{condition} does not hold in: {}", self.text().await);
        }
    }

    /// Loads the page again, and waits until the former one is gone.
    pub async fn reload(&mut self) {
        self.evaluate("document.body.replaceChildren()").await;
        self.request("Page.reload", json!({})).await;
    }

    /// The visible text of the page; none while it is being replaced.
    pub async fn text(&mut self) -> String {
        let params = json!({ "expression": "document.body?.innerText" });
        let text = &self.exchange("Runtime.evaluate", params).await["result"]["result"]["value"];
        text.as_str().unwrap_or_default().to_owned()
    }

    /// Clicks on the first button or link whose text contains `text`.
    pub async fn click(&mut self, text: &str) {
        let elements = "[...document.querySelectorAll('dialog button, button, a')]";
        let found = format!("{elements}.find((element) => element.innerText.includes({text:?}))");
        self.evaluate(&format!("{found}.click()")).await;
    }

    /// Enters a text into the element that a selector finds.
    pub async fn enter(&mut self, selector: &str, text: &str) {
        let element = format!("document.querySelector({selector:?})");
        let event = "new Event('input', { bubbles: true })";
        self.evaluate(&format!(
            "{element}.value = {text:?}, {element}.dispatchEvent({event})"
        ))
        .await;
    }
}
